import { Queues } from '../operations.ts';
import { CommandReader, type ReaderLevel, type Slot } from '../../../bytes/command-reader.ts';

/** The fields of the command or query that was read last, as the table `Queues` declares them. */
export class QueueCommand extends CommandReader {
  readonly name: Slot = this.slot('name');
  readonly id: Slot = this.slot('id');
  readonly token: Slot = this.slot('token');
  readonly key: Slot = this.slot('key');
  readonly value: Slot = this.slot('value');
  readonly values: Slot = this.slot('values');
  readonly reason: Slot = this.slot('reason');
  readonly delayMs: Slot = this.slot('delayMs');
  readonly runAtMs: Slot = this.slot('runAtMs');
  readonly debounce: Slot = this.slot('debounce');
  readonly traceparent: Slot = this.slot('traceparent');
  readonly count: Slot = this.slot('count');
  readonly final: Slot = this.slot('final');
  readonly hasResult: Slot = this.slot('hasResult');
  readonly maxIdleMs: Slot = this.slot('maxIdleMs');
  readonly fromMs: Slot = this.slot('fromMs');
  readonly details: Slot = this.slot('details');
  readonly leaseMs: Slot = this.slot('leaseMs');
  readonly group: Slot = this.slot('group');
  readonly priority: Slot = this.slot('priority');
  readonly maxTries: Slot = this.slot('maxTries');
  readonly backoffMs: Slot = this.slot('backoffMs');
  readonly timeLimitMs: Slot = this.slot('timeLimitMs');
  readonly keepResultMs: Slot = this.slot('keepResultMs');
  readonly maxTaken: Slot = this.slot('maxTaken');
  readonly perMinute: Slot = this.slot('perMinute');
  readonly settings: Slot = this.slot('settings');
  readonly schedule: Slot = this.slot('schedule');
  readonly rule: Slot = this.slot('rule');
  readonly lastMs: Slot = this.slot('lastMs');
  readonly nextMs: Slot = this.slot('nextMs');
  readonly state: Slot = this.slot('state');
  readonly waitMs: Slot = this.slot('waitMs');
  readonly seen: Slot = this.slot('seen');
  readonly prefix: Slot = this.slot('prefix');
  readonly after: Slot = this.slot('after');
  readonly limit: Slot = this.slot('limit');
  readonly maxBackoffMs: Slot = this.slot('maxBackoffMs');
  readonly jitterPercent: Slot = this.slot('jitterPercent');
  readonly maxWaitMs: Slot = this.slot('maxWaitMs');
  readonly worker: Slot = this.slot('worker');
  readonly byHand: Slot = this.slot('byHand');
  readonly begins: Slot = this.slot('begins');
  readonly together: Slot = this.slot('together');
  readonly lines: Slot = this.slot('lines');
  readonly ofFailed: Slot = this.slot('ofFailed');
  readonly ofDelayed: Slot = this.slot('ofDelayed');
  readonly onlyRetries: Slot = this.slot('onlyRetries');
  readonly from: Slot = this.slot('from');
  readonly pattern: Slot = this.slot('pattern');
  readonly byStatus: Slot = this.slot('byStatus');
  readonly failedTries: Slot = this.slot('failedTries');
  readonly dueMs: Slot = this.slot('dueMs');
  readonly waitsForKey: Slot = this.slot('waitsForKey');
  readonly original: Slot = this.slot('original');
  readonly skipsIds: Slot = this.slot('skipsIds');
  readonly maxRuns: Slot = this.slot('maxRuns');
  readonly unstarted: Slot = this.slot('unstarted');
  readonly postponed: Slot = this.slot('postponed');
  readonly inAdvance: Slot = this.slot('inAdvance');
  readonly isFailing: Slot = this.slot('isFailing');
  readonly ifState: Slot = this.slot('ifState');
  readonly failedUntilMs: Slot = this.slot('failedUntilMs');
  readonly ofRestore: Slot = this.slot('ofRestore');

  /** Whether the command that is being applied begins with `DETAILED_TAKE`. */
  asksForDetails = false;

  constructor(level?: ReaderLevel) {
    super(Queues, level);
  }
}
