import typescript from "typescript-eslint";

// `api.d.ts` exists only during the test, which runs `tsc`.
export default typescript.configs.strict;
