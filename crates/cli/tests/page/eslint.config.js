import js from "@eslint/js";

const PARSE_MARKUP = ["innerHTML", "outerHTML", "insertAdjacentHTML", "setHTMLUnsafe"];

export default [
  js.configs.recommended,
  {
    rules: {
      eqeqeq: "error",
      "prefer-const": "error",
      // `tsc` checks this, and knows the globals of browsers and Node.js.
      "no-undef": "off",
      "no-restricted-properties": [
        "error",
        ...PARSE_MARKUP.map((property) => ({ property, message: "Use `h` from dom.js." })),
      ],
    },
  },
];
