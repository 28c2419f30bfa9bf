// The frames by which nodes find out whether their connections move bytes. They need the feature `links`.
import { Lane, PeerKind } from '../constants.ts';
import { decodeMap, mapFrame, peerError } from './peer-frame.ts';

/** Follows other frames on a lane. Its arrival shows that they have arrived. */
export interface LinkMark {
  readonly lane: typeof Lane.data | typeof Lane.bulk;
  readonly mark: number;
}

/** What a node knows about one lane between itself and the receiver. */
export interface LaneStatus {
  /** The bytes that have arrived from the receiver. Only a change of this number has a meaning. */
  readonly bytes: number;
  /** The last mark that has arrived from the receiver. */
  readonly mark: number;
  /** How often the sender's own connection has stalled since the lane last worked. */
  readonly stalls: number;
}

/** A query on the control lane, or its answer. Both describe their sender. */
export interface LinkStatus {
  /** The number of the query. */
  readonly round: number;
  readonly isAnswer: boolean;
  readonly data: LaneStatus;
  readonly bulk: LaneStatus;
  /** How often the sender has recently seen the data or control lane pause, as they do when a packet is lost. */
  readonly pauses: number;
  /** Requests that the receiver has forwarded may be waiting for a slow transfer, which is advancing. */
  readonly isTransferring: boolean;
  /** The sender leads, and asks the receiver to test its links with full-sized packets. */
  readonly wantsSurvey: boolean;
  /** The nodes whose links with the sender have passed that test. */
  readonly reaches: readonly number[];
  /** The sender has stepped down in this term, and asks the receiver to campaign; otherwise 0. */
  readonly resignedTerm: number;
}

export function encodeLinkMark(mark: LinkMark, paddingBytes = 0): Uint8Array {
  return mapFrame(
    PeerKind.linkMark,
    paddingBytes === 0 ? mark : { ...mark, padding: new Uint8Array(paddingBytes) },
  );
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeLinkMark(bytes: Uint8Array, start: number, end: number): LinkMark {
  const fields = decodeMap(bytes, start, end, 'linkMark', 64 << 10);
  const lane = fields.integer('lane');
  if (lane !== Lane.data && lane !== Lane.bulk) throw peerError(`linkMark: lane ${lane} has no marks`);
  return { lane, mark: fields.integer('mark') };
}

export function encodeLinkStatus(status: LinkStatus): Uint8Array {
  return mapFrame(PeerKind.linkStatus, status);
}

/** @throws CordwoodError `PROTOCOL_ERROR` */
export function decodeLinkStatus(bytes: Uint8Array, start: number, end: number): LinkStatus {
  const fields = decodeMap(bytes, start, end, 'linkStatus');
  const laneStatus = (name: string): LaneStatus => {
    const lane = fields.fields(name);
    if (lane === null) throw peerError(`linkStatus: ${name} is missing`);
    return { bytes: lane.integer('bytes'), mark: lane.integer('mark'), stalls: lane.integer('stalls') };
  };
  const reaches = fields.get('reaches');
  if (!Array.isArray(reaches) || !reaches.every(Number.isSafeInteger))
    throw peerError('linkStatus: reaches is not a list of node IDs');
  return {
    round: fields.integer('round'),
    isAnswer: fields.flag('isAnswer'),
    data: laneStatus('data'),
    bulk: laneStatus('bulk'),
    pauses: fields.integer('pauses'),
    isTransferring: fields.flag('isTransferring'),
    wantsSurvey: fields.flag('wantsSurvey'),
    reaches: reaches as number[],
    resignedTerm: fields.integer('resignedTerm'),
  };
}
