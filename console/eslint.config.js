// Runs from the root of the project, so that it also covers the tests.
import js from "@eslint/js";
import { defineConfig } from "eslint/config";
// It needs the JavaScript API of TypeScript 6, which package.json therefore has beside the compiler of version 7.
import typescript from "typescript-eslint";

export default defineConfig(
  js.configs.recommended,
  {
    files: ["console/src/**/*.{ts,tsx}"],
    extends: [typescript.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { project: "tsconfig.json" } },
    rules: {
      "@typescript-eslint/explicit-module-boundary-types": "error",
      "no-restricted-syntax": [
        "error",
        { selector: "JSXAttribute[name.name='dangerouslySetInnerHTML']", message: "Users' text stays text." },
      ],
    },
  },
  {
    files: ["**/*.{js,mjs}"],
    languageOptions: {
      globals: Object.fromEntries(
        ["Buffer", "URL", "console", "document", "fetch", "performance", "process", "setTimeout", "window"].map(
          (name) => [name, "readonly"],
        ),
      ),
    },
  },
);
