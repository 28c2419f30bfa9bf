import { readU32 } from '../../../protocol/byte-writer.ts';
import { addParity } from './block-parity.ts';
import type { BlockSeal } from './page-device.ts';
import { sealRecord, recordBytes, seedAt } from './page-record.ts';

/**
 * Adds the checksums and the parity record to a block that begins at `position` of its file. The device does this, so that the node's
 * thread, which an embedded node shares with its application, only copies the pages. Idempotent.
 */
export function sealBlock(bytes: Uint8Array, position: number, { seed, parityAt }: BlockSeal): void {
  const file = { seed };
  for (let at = 0; at < parityAt; at += recordBytes(readU32(bytes, at + 12)))
    sealRecord(bytes, at, seedAt(file, position + at));
  if (parityAt < bytes.length) addParity(bytes, parityAt, file, position);
}
