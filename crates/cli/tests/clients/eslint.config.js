import typescript from "typescript-eslint";

// `api.ts` exists only during the test, which runs `tsc`.
export default typescript.configs.strict;
