// The frames by which nodes tell each other how long their state machines take. They need the feature `backlog`.
import { PeerKind } from '../constants.ts';
import { decodeMap, mapFrame } from './peer-frame.ts';

/** How long the sender needs to apply the committed entries that it has not applied. */
export interface BacklogNotice {
  readonly backlogMs: number;
}

/** A leader's snapshot that a follower may install instead of applying the log. The follower accepts it by sending it back. */
export interface SnapshotOffer {
  readonly index: number;
  /** Includes the page files. */
  readonly bytes: number;
  /** The leader's estimate of how long a state machine takes to load the snapshot. */
  readonly loadMs: number;
  readonly isAccepted: boolean;
}

/** Announces a snapshot that may block its node, or says for how long the last snapshot did. */
export interface PauseNotice {
  /** True before the snapshot. */
  readonly isPausing: boolean;
  readonly pauseMs: number;
}

export function encodeBacklogNotice(notice: BacklogNotice): Uint8Array {
  return mapFrame(PeerKind.backlog, notice);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeBacklogNotice(bytes: Uint8Array, start: number, end: number): BacklogNotice {
  return { backlogMs: decodeMap(bytes, start, end, 'backlog').integer('backlogMs') };
}

export function encodeSnapshotOffer(offer: SnapshotOffer): Uint8Array {
  return mapFrame(PeerKind.snapshotOffer, offer);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeSnapshotOffer(bytes: Uint8Array, start: number, end: number): SnapshotOffer {
  const fields = decodeMap(bytes, start, end, 'snapshotOffer');
  return {
    index: fields.integer('index'),
    bytes: fields.integer('bytes'),
    loadMs: fields.integer('loadMs'),
    isAccepted: fields.get('isAccepted') === true,
  };
}

export function encodePauseNotice(notice: PauseNotice): Uint8Array {
  return mapFrame(PeerKind.snapshotPause, notice);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodePauseNotice(bytes: Uint8Array, start: number, end: number): PauseNotice {
  const fields = decodeMap(bytes, start, end, 'snapshotPause');
  return { isPausing: fields.get('isPausing') === true, pauseMs: fields.integer('pauseMs') };
}
