import js from "@eslint/js";

const markup = "/^(innerHTML|outerHTML|insertAdjacentHTML|setHTMLUnsafe|srcdoc|write|writeln)$/";

export default [
  js.configs.recommended,
  {
    rules: {
      "no-undef": "off", // The type checker reports unknown names, and knows the globals.
      eqeqeq: "error",
      "no-eval": "error",
      "no-implied-eval": "error",
      "no-new-func": "error",
      "no-var": "error",
      "prefer-const": "error",
      "max-len": ["error", 120],
      "max-lines": ["error", 500],
    },
  },
  {
    files: ["page/*.js"],
    rules: {
      "max-lines-per-function": ["error", 70],
      "no-restricted-syntax": [
        "error",
        { selector: `MemberExpression[property.name=${markup}]`, message: "Text must stay text: use dom.js." },
      ],
    },
  },
];
