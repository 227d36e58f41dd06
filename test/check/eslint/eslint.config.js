// SPDX-License-Identifier: Apache-2.0
import js from '@eslint/js';
import stylistic from '@stylistic/eslint-plugin';
import globals from 'globals';

export default [
  js.configs.recommended,
  {
    languageOptions: {globals: globals.browser},
    plugins: {'@stylistic': stylistic},
    rules: {
      'eqeqeq': 'error',
      'no-eval': 'error',
      'no-implied-eval': 'error',
      'no-restricted-properties': ['error', {property: 'innerHTML'}, {property: 'outerHTML'},
        {property: 'insertAdjacentHTML'}],
      'no-shadow': 'error',
      // The name of a caught error says why it is expected.
      'no-unused-vars': ['error', {caughtErrors: 'none'}],
      'no-var': 'error',
      'prefer-const': 'error',
      '@stylistic/max-len': ['error', 120],
      '@stylistic/no-trailing-spaces': 'error',
      '@stylistic/quotes': ['error', 'single'],
      '@stylistic/semi': 'error',
    },
  },
];
