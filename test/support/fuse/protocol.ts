import type { Inode } from './memory-files.ts';

/** Operations of the FUSE protocol as the kernel numbers them (include/uapi/linux/fuse.h). */
export const Op = {
  lookup: 1,
  forget: 2,
  getattr: 3,
  setattr: 4,
  mknod: 8,
  mkdir: 9,
  unlink: 10,
  rmdir: 11,
  rename: 12,
  open: 14,
  read: 15,
  write: 16,
  statfs: 17,
  release: 18,
  fsync: 20,
  flush: 25,
  init: 26,
  opendir: 27,
  readdir: 28,
  releasedir: 29,
  fsyncdir: 30,
  access: 34,
  create: 35,
  interrupt: 36,
  destroy: 38,
  batchForget: 42,
  rename2: 45,
} as const;

export const IN_HEADER_BYTES = 40;
const OUT_HEADER_BYTES = 16;
const MINOR = 31;

export interface Request {
  readonly op: number;
  readonly unique: bigint;
  readonly node: number;
  readonly body: Buffer;
}

export function decodeRequest(bytes: Buffer): Request {
  return {
    op: bytes.readUInt32LE(4),
    unique: bytes.readBigUInt64LE(8),
    node: Number(bytes.readBigUInt64LE(16)),
    body: bytes.subarray(IN_HEADER_BYTES, bytes.readUInt32LE(0)),
  };
}

/** `errno` 0: done. */
export function encodeReply(unique: bigint, errno: number, body: Buffer = Buffer.alloc(0)): Buffer {
  const header = Buffer.alloc(OUT_HEADER_BYTES);
  header.writeUInt32LE(OUT_HEADER_BYTES + body.length, 0);
  header.writeInt32LE(-errno, 4);
  header.writeBigUInt64LE(unique, 8);
  return Buffer.concat([header, body]);
}

export function initReply(maxWrite: number): Buffer {
  const body = Buffer.alloc(64);
  body.writeUInt32LE(7, 0);
  body.writeUInt32LE(MINOR, 4);
  body.writeUInt16LE(16, 16);
  body.writeUInt16LE(12, 18);
  body.writeUInt32LE(maxWrite, 20);
  body.writeUInt32LE(1, 24);
  return body;
}

export function attributes(inode: Inode, blockBytes: number): Buffer {
  const body = Buffer.alloc(88);
  body.writeBigUInt64LE(BigInt(inode.id), 0);
  body.writeBigUInt64LE(BigInt(inode.bytes), 8);
  body.writeBigUInt64LE(BigInt(Math.ceil(inode.bytes / 512)), 16);
  body.writeUInt32LE(inode.mode, 60);
  body.writeUInt32LE(1, 64);
  body.writeUInt32LE(blockBytes, 80);
  return body;
}

/** Neither names nor attributes are kept by the kernel: each look is answered again. */
export function entryReply(inode: Inode, blockBytes: number): Buffer {
  const head = Buffer.alloc(40);
  head.writeBigUInt64LE(BigInt(inode.id), 0);
  return Buffer.concat([head, attributes(inode, blockBytes)]);
}

export function attributesReply(inode: Inode, blockBytes: number): Buffer {
  return Buffer.concat([Buffer.alloc(16), attributes(inode, blockBytes)]);
}

const DIRECT_IO = 1;

export function openReply(direct: boolean): Buffer {
  const body = Buffer.alloc(16);
  body.writeUInt32LE(direct ? DIRECT_IO : 0, 8);
  return body;
}

export interface Room {
  readonly blocks: number;
  readonly free: number;
  /** The best size for a write. */
  readonly bsize: number;
  /** What `blocks` and `free` count. */
  readonly frsize: number;
}

export function roomReply({ blocks, free, bsize, frsize }: Room): Buffer {
  const body = Buffer.alloc(80);
  body.writeBigUInt64LE(BigInt(blocks), 0);
  body.writeBigUInt64LE(BigInt(free), 8);
  body.writeBigUInt64LE(BigInt(free), 16);
  body.writeUInt32LE(bsize, 40);
  body.writeUInt32LE(255, 44);
  body.writeUInt32LE(frsize, 48);
  return body;
}

/** As many of `entries` as fit, from the one with number `from` on. */
export function namesReply(
  entries: readonly (readonly [string, Inode])[],
  from: number,
  maxBytes: number,
): Buffer {
  const parts: Buffer[] = [];
  let bytes = 0;
  for (let at = from; at < entries.length; at++) {
    const [name, inode] = entries[at]!;
    const text = Buffer.from(name);
    const entry = Buffer.alloc(24 + Math.ceil(text.length / 8) * 8);
    entry.writeBigUInt64LE(BigInt(inode.id), 0);
    entry.writeBigUInt64LE(BigInt(at + 1), 8);
    entry.writeUInt32LE(text.length, 16);
    entry.writeUInt32LE(inode.mode >> 12, 20);
    text.copy(entry, 24);
    bytes += entry.length;
    if (bytes > maxBytes) break;
    parts.push(entry);
  }
  return Buffer.concat(parts);
}
