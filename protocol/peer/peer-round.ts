import { PeerKind } from '../constants.ts';
import { decodeMap, mapFrame, oneOf } from './peer-frame.ts';

const PHASES = ['busy', 'ready', 'out'] as const;

/** With this, nodes take their snapshots at the same entry. It is sent only to nodes with the feature `rounds`. */
export interface RoundNotice {
  /** The entry of the latest round that the sender has heard of; 0 if there is none. */
  readonly index: number;
  /** The sender is working towards a snapshot of that entry, has written one, or takes none. */
  readonly phase: (typeof PHASES)[number];
  /** Whether it asks the leader for another round. */
  readonly wants: boolean;
  /** The entry of its newest snapshot; 0 if the others need not match that. */
  readonly stored: number;
}

export function encodeRoundNotice(notice: RoundNotice): Uint8Array {
  return mapFrame(PeerKind.snapshotRound, notice);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeRoundNotice(bytes: Uint8Array, start: number, end: number): RoundNotice {
  const fields = decodeMap(bytes, start, end, 'snapshotRound');
  return {
    index: fields.integer('index'),
    phase: oneOf(fields, 'phase', PHASES),
    wants: fields.get('wants') === true,
    stored: fields.integer('stored'),
  };
}
