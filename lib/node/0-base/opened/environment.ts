import type { Config } from '../../../core/types.ts';
import type { Identity } from '../../../log/directory/identity.ts';
import type { AnswerFiles } from '../../../log/directory/answer-files.ts';
import type { JournalFiles } from '../../../log/directory/journal-files.ts';
import type { LagFile } from '../../../log/directory/lag-file.ts';
import type { SavedStates } from '../../../log/directory/saved-states.ts';
import type { LogStore } from '../../../log/log-store.ts';
import type { CertificateStore } from '../../../transport/certificates/certificate-store.ts';
import type { PeerPolicy, Transport, TransportEvents } from '../../../transport/transport.ts';
import type { Finding } from '../../../util/finding.ts';
import type { IdMemory } from '../peers/joining-nodes.ts';
import type { ProcessMemory } from '../process-memory/process-memory.ts';
import type { Introduce } from '../peers/introduce.ts';
import type { StoredLabel } from '../peers/own-cluster.ts';
import type { PeerMemory } from '../peers/peer-registry.ts';
import type { RecentChanges } from './recent-changes.ts';

/** Checks the directory itself and its small files. Rejects if it is no longer this node's. See `SmallFiles.restore`. */
export type CheckDirectory = () => Promise<{ readonly rewritten: string[]; readonly gone: string[] }>;

/** The environment in which a node runs: files and a network, real or simulated. */
export interface Environment extends StoredLabel {
  readonly log: LogStore;
  /** See `Identity.parentHistory`. */
  readonly parentHistory?: string | undefined;
  readonly parentEnd?: Identity['parentEnd'];
  /** See `Identity.parent`. */
  readonly parent?: string | undefined;
  /** Tells this data directory from a copy of its files, as far as the file system can. */
  readonly place?: number | undefined;
  /** See `volumeIdOf`. Absent if the node shares its disk with no other. */
  readonly volumeId?: number | undefined;
  /** The configuration in force if neither snapshot nor log has one. Absent: the one in the options. */
  readonly bootstrap?: Config;
  /** The record of the data directories that this node has met. */
  readonly memory: PeerMemory & IdMemory;
  /** Durably records which features the cluster uses, so that versions without them refuse the data. */
  useFeatures?(features: readonly string[]): void;
  readonly introduce: Introduce;
  /** Starts listening and dialling. Called once, when the state has been recovered. */
  connect(events: TransportEvents, policy: PeerPolicy): Promise<Transport>;
  /** Returns the findings of the node's surroundings, such as a certificate that expires soon. */
  findings?(): readonly Finding[];
  /** Absent if nobody can touch the files, so that they are not watched. */
  readonly checkDirectory?: CheckDirectory;
  /** How often one of the directory's small files has been repaired. */
  repairedFiles?(): number;
  /** The certificates for connections with other nodes. Absent if there are none. */
  readonly certificates?: CertificateStore | undefined;
  /** The files in which a service may keep data of its own. Absent if there can be none. */
  readonly journal?: JournalFiles;
  /** The memory of the process. Absent if it has no limit. */
  readonly ram?: ProcessMemory | undefined;
  /** Where the node records what a user's machine has answered. Absent if it does not. */
  readonly answers?: AnswerFiles;
  readonly lagFile?: LagFile;
  readonly recentChanges?: RecentChanges;
  readonly savedStates?: SavedStates;
  /** Ends the start, during which the node's own thread waits for a disk that fails. Throws if it has waited in vain. */
  started?(): void;
  /** Releases the directory. Called last. If `keepsPage` is given, the other page files are removed first. */
  release(keepsPage?: (file: number) => boolean): Promise<void>;
}
