// @shares-process
import t from '../../support/tap.ts';
import { isHostError } from '../../../lib/machine/faults/is-host-error.ts';

t.test('failed system calls, storage errors and exhausted resources are faults of the host', async (t) => {
  for (const error of [
    { code: 'ENOENT', errno: -2, syscall: 'open' },
    { code: 'ENOSPC' },
    { code: 'Z_MEM_ERROR', errno: -4 },
    { code: 'ERR__ERROR_ALLOC_RING_BUFFER_1', errno: -26 },
    { code: 'ERR_SQLITE_ERROR', errcode: 266 },
    { code: 'SQLITE_IOERR_READ' },
  ])
    t.ok(isHostError(error), JSON.stringify(error));
});

t.test('errors that follow from the input are not', async (t) => {
  for (const error of [
    null,
    'EIO',
    { errno: 22 },
    { errcode: 10 },
    { code: 'EINVAL', errno: 22 },
    { code: 'Z_DATA_ERROR', errno: -3 },
    { code: 'ERR_SQLITE_ERROR', errcode: 1299 },
    { code: 'SQLITE_CONSTRAINT', errno: 19 },
  ])
    t.notOk(isHostError(error), JSON.stringify(error));
});
