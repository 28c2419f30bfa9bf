// Import this first. It runs the test file again in a network namespace whose sockets have small send buffers, as on a real
// link. On the host's loopback, Linux takes a whole reply of 2 MB, so a client that reads nothing would not be slow.
import { spawnSync } from 'node:child_process';

const SET_UP = 'ip link set lo up && echo 4096 65536 262144 > /proc/sys/net/ipv4/tcp_wmem';
const UNSHARE = [...(process.getuid?.() === 0 ? [] : ['--map-root-user']), '--net', 'sh', '-c'];

/** False where no namespace can be made. */
export const HAS_SMALL_SEND_BUFFERS: boolean = process.env['SMALL_SEND_BUFFERS'] === '1';

// .ci/run sets the variable where namespaces can be made.
if (
  !HAS_SMALL_SEND_BUFFERS &&
  (process.env['NEEDS_NAMESPACES'] === '1' || spawnSync('unshare', [...UNSHARE, SET_UP]).status === 0)
) {
  const command = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const { status } = spawnSync('unshare', [...UNSHARE, `${SET_UP} && exec "$@"`, 'sh', ...command], {
    stdio: 'inherit',
    env: { ...process.env, SMALL_SEND_BUFFERS: '1' },
  });
  process.exit(status ?? 1);
}
