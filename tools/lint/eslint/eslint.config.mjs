import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { rules: { complexity: ["error", 30] } },
  { files: ["**/*.js"], languageOptions: { globals: globals.browser } },
  { files: ["**/*.mjs", "**/*.cjs", "**/!(*.*)"], languageOptions: { globals: globals.node } },
  { files: ["services/console/**/*.js"], languageOptions: { globals: { cockpit: "readonly" } } },
];
