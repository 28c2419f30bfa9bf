// What Windows, macOS and SMB shares do differently, imitated in programs on Linux.
import { mkdirSync } from 'node:fs';
import path from 'node:path';
import t, { type Test } from '../../support/tap.ts';
import { start } from '../../support/run-program.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';
import { moduleUrl } from '../../support/module-path.ts';

const skip = process.platform !== 'linux';
const moduleOf = (name: string): string => JSON.stringify(moduleUrl(`lib/log/${name}`));

const WINDOWS = `
  Object.defineProperty(process, 'platform', { value: 'win32' });
  fs.symlinkSync = () => { throw failure('EPERM'); };
  const { chmodSync } = fs;
  fs.chmodSync = (file, mode) => chmodSync(file, mode & 0o200 ? 0o666 : 0o444);`;
const MACOS = `
  Object.defineProperty(process, 'platform', { value: 'darwin' });
  const { listen } = net.Server.prototype;
  net.Server.prototype.listen = function (options, done) { return listen.call(this, { ...options, backlog: 2 }, done); };
  const { emit } = net.Socket.prototype;
  net.Socket.prototype.emit = function (name, error, ...rest) {
    if (name === 'error' && error.code === 'EAGAIN') error.code = 'ECONNREFUSED';
    return emit.call(this, name, error, ...rest);
  };`;
const SMB = `
  const { statfsSync, readFileSync } = fs;
  fs.statfsSync = (file) => ({ ...statfsSync(file), type: 0xfe534d42 });
  fs.readFileSync = (file, ...rest) => {
    const name = typeof file === 'number' ? fs.readlinkSync('/proc/self/fd/' + file) : '';
    if (name.includes('/LOCK.') && spawnSync('flock', ['-s', '-n', name, 'true']).status === 1) throw failure('EACCES');
    return readFileSync(file, ...rest);
  };`;

function run(t: Test, cwd: string, platform: string, code: string): ReturnType<typeof start> {
  const program = `
    import { spawnSync } from 'node:child_process';
    import fs from 'node:fs';
    import net from 'node:net';
    const failure = (code) => Object.assign(new Error(code), { code });
    ${platform}
    const { lockDirectory } = await import(${moduleOf('directory-lock/directory-lock.ts')});
    const { NodeDisk } = await import(${moduleOf('disk/node-disk.ts')});
    const lock = (directory) => lockDirectory(directory).then(() => 'locked', (error) => error.code);
    ${code}`;
  const started = start(process.execPath, ['--input-type=module', '--eval', program], { cwd });
  t.teardown(() => void started.child.kill('SIGKILL'));
  return started;
}

for (const [name, platform] of Object.entries({ Windows: WINDOWS, macOS: MACOS, 'an SMB share': SMB }))
  t.test(`on ${name}, a directory with a long path has one holder`, { skip }, async (t) => {
    const cwd = testDir(t);
    const directory = JSON.stringify(path.join(cwd, 'x'.repeat(120)));
    mkdirSync(JSON.parse(directory));
    const { stdout } = await run(
      t,
      cwd,
      platform,
      `console.log(await lock(${directory}), await lock(${directory}));`,
    ).finished;
    t.equal(stdout, 'locked DIRECTORY_LOCKED\n');
  });

t.test(
  'on macOS, a suspended process keeps its directory, and a killed one does not',
  { skip },
  async (t) => {
    const cwd = testDir(t);
    const holder = run(t, cwd, MACOS, `console.log(await lock('.')); setInterval(() => {}, 1000);`);
    await until('the first lock', () => holder.stdout() === 'locked\n');
    holder.child.kill('SIGSTOP');
    const successor = `const all = new Set(); for (let i = 0; i < 8; i++) all.add(await lock('.')); console.log(...all);`;
    t.equal((await run(t, cwd, MACOS, successor).finished).stdout, 'DIRECTORY_LOCKED\n');
    holder.child.kill('SIGKILL');
    await holder.finished;
    t.equal((await run(t, cwd, MACOS, `console.log(await lock('.'));`).finished).stdout, 'locked\n');
  },
);

t.test('on Windows, a file that a virus scanner has open is renamed a moment later', { skip }, async (t) => {
  const code = `
    const { renameSync } = fs;
    let refusals = 3;
    fs.renameSync = (from, to) => { if (refusals-- > 0) throw failure('EPERM'); renameSync(from, to); };
    fs.writeFileSync('new', '');
    new NodeDisk().rename('new', 'final');
    console.log(fs.readdirSync('.').join());`;
  t.equal((await run(t, testDir(t), WINDOWS, code).finished).stdout, 'final\n');
});

t.test('on Windows, a directory that has a holder is refused without waiting', { skip }, async (t) => {
  // Each further replica on a host asks for the slots of all earlier ones.
  const code = `
    await lock('.');
    const { readdirSync } = fs;
    let looks = 0;
    fs.readdirSync = (...args) => (looks++, readdirSync(...args));
    console.log(await lock('.'), looks);`;
  t.equal((await run(t, testDir(t), WINDOWS, code).finished).stdout, 'DIRECTORY_LOCKED 1\n');
});

const VOLUME = `const { SystemVolumeFiles } = await import(${moduleOf('../node/optional/replicas/volume-files.ts')});`;

t.test('on Windows, a replica replaces its note while another one reads it', { skip }, async (t) => {
  const code = `${VOLUME}
    const files = new SystemVolumeFiles('.');
    await files.lock(1);
    const { rename } = fs.promises;
    let refusals = 3;
    fs.promises.rename = (from, to) => refusals-- > 0 ? Promise.reject(failure('EPERM')) : rename(from, to);
    await files.writeNote(1, 'here');
    console.log((await files.readNote(1)).text);`;
  t.equal((await run(t, testDir(t), WINDOWS, code).finished).stdout, 'here\n');
});

t.test('on a share without hard links, replicas agree on one list', { skip }, async (t) => {
  const code = `${VOLUME}
    fs.promises.link = () => Promise.reject(failure('ENOTSUP'));
    const lists = await Promise.all(['a', 'b', 'c'].map((list) => new SystemVolumeFiles('.').agreeOn(list)));
    console.log(new Set(lists).size, fs.readdirSync('places').join());`;
  t.equal((await run(t, testDir(t), SMB, code).finished).stdout, '1 list\n');
});
