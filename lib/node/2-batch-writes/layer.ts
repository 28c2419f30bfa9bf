import { BatchSize } from './batcher.ts';
import type { EntryCache } from './entry-cache.ts';
import { Pipeline, type Proposals } from './pipeline.ts';
import { RecordBuffer } from './record-buffer.ts';
import { SensorsLayer } from '../1-sensors/layer.ts';

/** Turns accepted writes into log entries. */
export abstract class BatchLayer extends SensorsLayer {
  readonly records: RecordBuffer = new RecordBuffer(this.core.lastIndex + 1, this.clock);
  readonly cache: EntryCache = this.records.cache;
  readonly batchSize: BatchSize = new BatchSize(this.options.maxBatchBytes);
  readonly pipeline: Pipeline = new Pipeline(this);
  readonly proposals: Proposals = this.pipeline.proposals;
}
