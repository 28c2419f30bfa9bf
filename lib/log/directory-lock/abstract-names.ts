import fs from 'node:fs';
import { listenAlone } from './live-socket.ts';
import type { LiveSocket } from './live-socket.ts';

/** Length of the address field: libuv before 1.48 (Node 20) pads a shorter name with zeros up to it. */
const FIELD_BYTES = 108;

/**
 * Version 0.1.0 locks a directory on Linux by an abstract socket that is named after its device and inode. The name
 * depends on the version of Node, because libuv 1.48 stopped padding it. Holding both names keeps out a node of version
 * 0.1.0 in the same network namespace, whether it is already running or starts later.
 *
 * Node 20 cannot create the short name, so it only checks whether another process has it.
 *
 * @throws the system's error, `EADDRINUSE` if such a node is running
 */
export async function holdAbstractNames(directory: string): Promise<LiveSocket> {
  if (process.platform !== 'linux') return { close: () => Promise.resolve() };
  const { dev, ino } = fs.statSync(directory, { bigint: true });
  const name = `cordwood-data:${dev.toString()}:${ino.toString()}`;
  const long = await listenAlone(`\0${name}`.padEnd(FIELD_BYTES, '\0'));
  try {
    if (fillsUp()) {
      if (isInUse(name)) throw Object.assign(new Error(`@${name} is in use`), { code: 'EADDRINUSE' });
      return long;
    }
    const short = await listenAlone(`\0${name}`);
    return {
      close: async () => {
        await Promise.all([long.close(), short.close()]);
      },
    };
  } catch (error) {
    await long.close();
    throw error;
  }
}

function fillsUp(): boolean {
  const [major = 0, minor = 0] = process.versions.uv.split('.').map(Number);
  return major === 1 && minor < 48;
}

/** The kernel's list shows the zero byte with which an abstract name begins as `@`, and each padding zero too. */
function isInUse(name: string): boolean {
  let list: string;
  try {
    list = fs.readFileSync('/proc/net/unix', 'latin1');
  } catch {
    return false;
  }
  return list.includes(` @${name}\n`);
}
