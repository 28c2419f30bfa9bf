// Prepares a test process before tap is loaded, so that a test behaves the same however it is started.
import asyncHooks from 'node:async_hooks';
import { url as inspectorUrl } from 'node:inspector';
import { syncBuiltinESMExports } from 'node:module';
import './test-switches.ts';

const { env } = process;

// tap's default of 30 seconds is too short for slow tests, and any limit would interrupt a debugging session.
env['TAP_TIMEOUT'] ??= inspectorUrl() === undefined ? '480' : '0';
// Tests compare the output of programs, which must not depend on the developer's terminal.
delete env['FORCE_COLOR'];
// No test may use the developer's AWS account, or request credentials from a metadata service.
for (const name of Object.keys(env)) if (name.startsWith('AWS_')) Reflect.deleteProperty(env, name);
env['AWS_EC2_METADATA_DISABLED'] = 'true';
env['AWS_CONFIG_FILE'] = env['AWS_SHARED_CREDENTIALS_FILE'] = 'no-such-file';

// tap tracks every promise with an async hook, to attribute an uncaught error to a subtest. That doubles the run time of
// the simulator, which creates millions of promises. Without the hook, an uncaught error still fails the file.
const inactive: asyncHooks.AsyncHook = { enable: () => inactive, disable: () => inactive };
const { createHook } = asyncHooks;
// The library's own hook has no `destroy`.
asyncHooks.createHook = (callbacks) => (callbacks.destroy === undefined ? createHook(callbacks) : inactive);
syncBuiltinESMExports();
