// Loaded before the bundled tap, and always before the tests of the simulator. tap follows every promise with an async hook,
// to blame an uncaught error on the right subtest. The simulator makes millions of promises, and takes twice as long with
// that hook. Without it, such an error still fails the file.
import asyncHooks from 'node:async_hooks';
import { syncBuiltinESMExports } from 'node:module';

const idle = { enable: () => idle, disable: () => idle };
asyncHooks.createHook = () => idle;
syncBuiltinESMExports();
