import type { OperationRequest } from '../../lib/operations/operation-request.ts';
import { isLargeReply, mayJoin, type PipelineWay } from '../../lib/operations/pipeline-way.ts';

/** What decides when a line may start. */
export interface OrderedLine {
  /** Undefined for a line that does not reach the cluster. */
  readonly way: PipelineWay | 'wait' | undefined;
  /** Set for every wait, and for every other operation of a table. */
  readonly request: OperationRequest | undefined;
}

/**
 * Decides which lines may be in progress together, so that lines take effect in their order.
 *
 * A wait is a barrier, and scripts rely on that. It admits only waits of the same kind on the same name, and reports on
 * jobs of the same queue: otherwise the lease of a finished job would expire while another slot of its worker waits.
 */
export class LineOrder {
  /** What the waits in progress admit besides. With `nothing`, they do not even admit the lines named above. */
  waitsAdmit: 'nothing' | 'related' | 'writes' = 'related';
  /** The number of waits in progress, which all have the kind and name of `#wait`. */
  #waits = 0;
  #wait: OperationRequest | undefined;
  /** The number of other lines in progress, and the way of those that may join them. */
  #others = 0;
  #way: PipelineWay = 'alone';
  /** The line that started last, while it is in progress. */
  #last: OrderedLine | null = null;
  readonly #window: number;

  constructor(window: number) {
    this.#window = window;
  }

  mayStart({ way, request }: OrderedLine): boolean {
    if (way === undefined) return true;
    if (this.#others > 0 && (way === 'wait' || !mayJoin(way, this.#way))) return false;
    if (this.#waits === 0 || (way === 'write' && this.waitsAdmit === 'writes')) return true;
    if (this.waitsAdmit === 'nothing' || request === undefined || !haveSameName(request, this.#wait!))
      return false;
    return way === 'wait' ? kindOf(request) === kindOf(this.#wait!) : isReportOnJob(request);
  }

  start(line: OrderedLine): void {
    if (line.way === undefined) return;
    this.#last = line;
    if (line.way === 'wait') {
      this.#waits++;
      this.#wait = line.request;
      this.waitsAdmit = 'related';
    } else {
      this.#others++;
      this.#way = line.way;
    }
  }

  end(line: OrderedLine, reply: string): void {
    if (line.way === 'write' && isLargeReply(reply, this.#window)) this.#way = 'alone';
    if (line === this.#last) this.#last = null;
    if (line.way === 'wait') this.#waits--;
    else if (line.way !== undefined) this.#others--;
  }

  isLast(line: OrderedLine): boolean {
    return line === this.#last;
  }

  /** Whether the only line in progress is a wait. */
  get hasLoneWait(): boolean {
    return this.#waits === 1 && this.#others === 0;
  }
}

function haveSameName(a: OperationRequest, b: OperationRequest): boolean {
  return a.operation.table === b.operation.table && a.fields['name'] === b.fields['name'];
}

/** A take is the same kind of wait with and without `--count`. */
function kindOf({ operation }: OperationRequest): unknown {
  return operation.removes ?? operation;
}

/** Only the holder of a job's lease has both its ID and its token. */
function isReportOnJob({ operation, fields }: OperationRequest): boolean {
  return operation.right === 'write' && 'id' in fields && 'token' in fields;
}
