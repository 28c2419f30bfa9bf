import { defineConfig, globalIgnores } from 'eslint/config';
import tseslint from 'typescript-eslint';
import { byteSlice } from './tools/eslint-byte-slice.js';
import { circles, folderCircles } from './tools/eslint-circles.js';
import { layers } from './tools/eslint-layers.js';

const notInCore = [
  'Date',
  'performance',
  'setTimeout',
  'setInterval',
  'setImmediate',
  'queueMicrotask',
  'process',
  'console',
  'crypto',
  'globalThis',
];

export default defineConfig(
  globalIgnores([
    '**/node_modules/',
    'dist/',
    'dist.*/',
    'build/',
    '.tap/',
    'coverage/',
    'cordwood-data/',
    'bench/results/',
  ]),
  {
    files: ['**/*.{ts,js,mjs}'],
    extends: [tseslint.configs.strictTypeChecked],
    languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname } },
    linterOptions: { reportUnusedDisableDirectives: 'error' },
    rules: {
      eqeqeq: 'error',
      '@typescript-eslint/require-await': 'off',
      '@typescript-eslint/no-non-null-assertion': 'off',
      '@typescript-eslint/restrict-template-expressions': [
        'error',
        { allowNumber: true, allowBoolean: true },
      ],
      '@typescript-eslint/restrict-plus-operands': ['error', { allowNumberAndString: true }],
      '@typescript-eslint/no-confusing-void-expression': ['error', { ignoreArrowShorthand: true }],
      '@typescript-eslint/no-unnecessary-condition': ['error', { allowConstantLoopConditions: true }],
      '@typescript-eslint/no-empty-function': 'off',
      // One of two that are documented apart is internal: it is not published.
      '@typescript-eslint/unified-signatures': ['error', { ignoreOverloadsWithDifferentJSDoc: true }],
      '@typescript-eslint/switch-exhaustiveness-check': [
        'error',
        { considerDefaultExhaustiveForUnions: true, requireDefaultForNonUnion: false },
      ],
      '@typescript-eslint/no-unused-vars': [
        'error',
        { argsIgnorePattern: '^_', varsIgnorePattern: '^_', caughtErrorsIgnorePattern: '^_' },
      ],
    },
  },
  {
    files: ['bin/**/*.ts', 'lib/**/*.ts', 'protocol/**/*.ts'],
    plugins: {
      cordwood: { rules: { layers, circles, 'folder-circles': folderCircles, 'byte-slice': byteSlice } },
    },
    rules: {
      'cordwood/layers': 'error',
      'cordwood/circles': 'error',
      'cordwood/folder-circles': 'error',
      'cordwood/byte-slice': 'error',
    },
  },
  {
    // The driver has every part of a node. A part that knew it could reach all others: each gets what it uses instead.
    files: ['lib/**/*.ts'],
    ignores: ['lib/node/node.ts', 'lib/node/driver/turn.ts', 'lib/node/driver/peer-events.ts'],
    rules: {
      'no-restricted-imports': [
        'error',
        {
          patterns: [
            {
              group: ['**/driver.ts'],
              message: 'Only node.ts, turn.ts and peer-events.ts know the driver: take the parts you use.',
            },
          ],
        },
      ],
    },
  },
  {
    // What holds for all connections is decided in one place. The lock of a data directory is a socket, not a connection.
    files: ['lib/**/*.ts'],
    ignores: [
      'lib/transport/sockets.ts',
      'lib/transport/tls/peer-tls.ts',
      'lib/transport/tls/tls-acceptor.ts',
      'lib/log/directory-lock/live-socket.ts',
    ],
    rules: {
      '@typescript-eslint/no-restricted-imports': [
        'error',
        {
          paths: ['net', 'node:net', 'tls', 'node:tls'].map((name) => ({
            name,
            // Neither whether something is an address nor a secure context begins a connection.
            ...(name.endsWith('net') && { allowImportNames: ['isIP', 'isIPv4', 'isIPv6', 'BlockList'] }),
            ...(name.endsWith('tls') && { allowImportNames: ['createSecureContext'] }),
            allowTypeImports: true,
            message: 'Connections begin in lib/transport/sockets.ts: use dial and listen.',
          })),
        },
      ],
    },
  },
  {
    files: ['lib/**/*.ts', 'protocol/**/*.ts'],
    rules: { 'no-console': 'error' },
  },
  {
    // The fake timers of test runners replace these, and would stop an embedded node for good.
    files: ['lib/**/*.ts'],
    ignores: ['lib/log/thread/log-worker.ts', 'lib/util/listeners.ts'],
    rules: {
      'no-restricted-globals': [
        'error',
        ...['Timeout', 'Interval', 'Immediate']
          .flatMap((kind) => [`set${kind}`, `clear${kind}`])
          .map((name) => ({ name, message: 'Import it from node:timers.' })),
        { name: 'performance', message: 'Import it from node:perf_hooks.' },
        { name: 'queueMicrotask', message: 'Use soon from lib/util/runtime.ts.' },
      ],
    },
  },
  {
    // These are pure: time and randomness come in as data.
    files: ['lib/core/**/*.ts', 'lib/bytes/**/*.ts', 'lib/merge/**/*.ts'],
    rules: {
      'no-restricted-globals': [
        'error',
        ...notInCore.map((name) => ({
          name,
          message: 'This folder has no clock, no I/O and no randomness.',
        })),
      ],
      'no-restricted-properties': [
        'error',
        { object: 'Math', property: 'random', message: 'Randomness comes into this folder as data.' },
      ],
    },
  },
  {
    // tap's t.test() returns a promise that need not be awaited, and tests look at untyped data.
    files: ['test/**/*.ts'],
    rules: {
      '@typescript-eslint/no-floating-promises': 'off',
      '@typescript-eslint/no-unsafe-argument': 'off',
      '@typescript-eslint/no-unsafe-assignment': 'off',
      '@typescript-eslint/no-unsafe-call': 'off',
      '@typescript-eslint/no-unsafe-member-access': 'off',
      '@typescript-eslint/no-unsafe-return': 'off',
      '@typescript-eslint/no-confusing-void-expression': 'off',
      '@typescript-eslint/unbound-method': 'off',
    },
  },
  {
    // Not part of the TypeScript project: linted without types.
    files: ['**/*.{js,mjs}', 'examples/**/*.ts'],
    extends: [tseslint.configs.disableTypeChecked],
    languageOptions: { parserOptions: { projectService: false } },
  },
);
