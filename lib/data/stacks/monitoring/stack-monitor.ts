import type { Index } from '../../../core/types.ts';
import { endsOf } from '../../../machine/router.ts';
import type { QueriedPart } from '../../../machine/shared/ask-part.ts';
import type {
  NodeService,
  ServiceDefinition,
  ServiceDeps,
} from '../../../node/4-serve-requests/services/node-service.ts';
import type { Finding } from '../../../util/finding.ts';
import { isReplicaCurrent } from '../../../work-health/current-replica.ts';
import { STACK_DIRECTORY, type StackDirectory } from '../state/stack-directory.ts';
import { failedNameOf } from '../worker-names.ts';
import { hasFailures, type StackFigures } from './choose-stacks.ts';
import { stackFindings } from './stack-findings.ts';
import {
  type FullSurvey,
  type NamespaceStacks,
  type StackSources,
  surveyStacks,
  withinTotalLimit,
} from './survey-stacks.ts';

/** A caller waits for the survey of so many stacks, in all namespaces together. That takes a few milliseconds at most. */
const MAX_AWAITED_STACKS = 5000;
/** Surveying a lock or a namespace costs about as much as this many stacks. */
const [STACKS_PER_LOCK, STACKS_PER_NAMESPACE] = [5, 20];
const SLICE_MS = 2;
/** Ends a slice in a simulation, whose clock stands still meanwhile. */
const MAX_STEPS_PER_SLICE = 200;
/** The pause after a slice is so many times as long as the slice, which keeps the survey below 1 % of the time. */
const REST_FACTOR = 150;
/** The first slice comes after the scrape that has asked for it. A process that was frozen in a slice must not rest for hours. */
const [MIN_REST_MS, MAX_REST_MS] = [50, 10_000];

export type Figure = Exclude<keyof StackFigures, 'name'>;

type StackMonitorDeps = Pick<ServiceDeps, 'core' | 'state' | 'loop' | 'runtime' | 'logger'>;

/** The service that monitors stacks. Their machine brings it to its node. */
export const stackHealth: ServiceDefinition = { name: 'stacks', create: (node) => new StackMonitor(node) };

interface Watched extends StackSources {
  readonly namespace: string | undefined;
  shown: ReadonlySet<string>;
  /** Null until the first pass has ended. */
  latest: FullSurvey | null;
  pass: Generator<void, FullSurvey> | null;
  /** The applied index when the last pass began. */
  index: Index;
}

/**
 * Surveys the stacks of this node's replica, and only when somebody asks, as the node's own warnings do every 15 s. Small namespaces are surveyed at once. For a large one,
 * the caller gets the last survey, and starts the next, which runs in slices with long pauses.
 */
export class StackMonitor implements NodeService {
  readonly #node: StackMonitorDeps;
  /** In the order in which they get their next steps. */
  #watched = new Map<StackDirectory, Watched>();
  /** Null if the state could not be read for the last survey. */
  #byNamespace: Map<string | undefined, Watched> | null = null;
  #cancelSlice: (() => void) | null = null;
  #restUntilMs = 0;
  #hasWarned = false;
  #isTurnOfLarge = false;

  constructor(node: StackMonitorDeps) {
    this.#node = node;
  }

  /** Returns the stacks that the metrics describe. */
  survey(): readonly NamespaceStacks[] {
    const isReadable = this.#findNamespaces();
    if (isReadable) this.#beginPasses();
    const all = new Map([...this.#watched.values()].map((watched) => [watched.namespace, watched]));
    this.#byNamespace = isReadable ? all : null;
    const surveys = withinTotalLimit(
      [...all.values()].flatMap(({ namespace, latest }) =>
        latest === null ? [] : [{ namespace, described: latest.described, omitted: latest.omitted }],
      ),
      (namespace) => all.get(namespace)!.shown,
    );
    for (const { namespace, described } of surveys)
      all.get(namespace)!.shown = new Set(described.map(({ name }) => name));
    return surveys;
  }

  /** Call it right after `survey`, for any stack, even one that is omitted or does not exist. Returns undefined if the figure is unknown. */
  figureOf(namespace: string | undefined, name: string, figure: Figure): number | undefined {
    if (this.#byNamespace === null) return undefined;
    const watched = this.#byNamespace.get(namespace);
    if (watched === undefined) return 0;
    const { stacks, latest } = watched;
    if (figure === 'waiting' || figure === 'failed')
      return stacks.sizeOf(figure === 'failed' ? failedNameOf(name) : name) ?? 0;
    if (latest === null || (figure === 'workers' && !latest.knowsWorkers)) return undefined;
    return latest.worked.get(name)?.[figure] ?? 0;
  }

  findings(onlyCheap = false): Finding[] {
    if (onlyCheap || !isReplicaCurrent(this.#node) || !this.#findNamespaces()) return [];
    this.#beginPasses();
    return stackFindings([...this.#watched.values()].flatMap(withCurrentFailures));
  }

  stop(): void {
    this.#cancelSlice?.();
  }

  /** Forgets the namespaces that were dropped or replaced. Returns false if the state must not be read. */
  #findNamespaces(): boolean {
    const { core, loop, state } = this.#node;
    // The state is being replaced. A bad page that is read meanwhile would count as a failure of that, and stop the node.
    if (core.installing || loop.stopped) return false;
    const directories = new Map<StackDirectory, string | undefined>();
    const locks = new Map<string | undefined, QueriedPart>();
    try {
      for (const { machine, namespace } of endsOf(state.machine, STACK_DIRECTORY)) {
        const stacks = machine[STACK_DIRECTORY]?.();
        if (stacks !== undefined) directories.set(stacks, namespace);
        else if (machine.keeps?.includes('locks') === true) locks.set(namespace, machine as QueriedPart);
      }
    } catch (error) {
      this.#warn(error);
      return false;
    }
    for (const stacks of this.#watched.keys()) if (!directories.has(stacks)) this.#watched.delete(stacks);
    for (const [stacks, namespace] of directories) {
      if (this.#watched.has(stacks)) continue;
      const sources = { stacks, locks: locks.get(namespace) };
      this.#watched.set(stacks, {
        ...sources,
        namespace,
        shown: new Set(),
        latest: null,
        pass: null,
        index: -1,
      });
    }
    return true;
  }

  #beginPasses(): void {
    const { appliedIndex } = this.#node.state;
    let room = MAX_AWAITED_STACKS;
    const due = [...this.#watched.values()]
      .filter(({ index }) => index !== appliedIndex)
      .map((watched) => ({ watched, cost: costOf(watched) }));
    for (const { watched, cost } of due.sort((a, b) => a.cost - b.cost)) {
      const isAwaited = (room -= cost) >= 0;
      if (!isAwaited && watched.pass !== null) continue;
      watched.pass = surveyStacks(watched, isAwaited);
      watched.index = appliedIndex;
      if (isAwaited) while (this.#step(watched));
    }
    this.#planSlice();
  }

  #planSlice(): void {
    if (this.#cancelSlice !== null || [...this.#watched.values()].every(({ pass }) => pass === null)) return;
    const { runtime } = this.#node;
    const restMs = Math.max(MIN_REST_MS, this.#restUntilMs - runtime.now());
    this.#cancelSlice = runtime.timer(restMs, () => this.#runSlice(), true);
  }

  /** Large namespaces take turns, so that one with a million stacks does not hold up the others. A small one is finished first. */
  #runSlice(): void {
    const { runtime } = this.#node;
    const beganMs = runtime.now();
    this.#cancelSlice = null;
    if (!this.#findNamespaces()) {
      for (const watched of this.#watched.values()) Object.assign(watched, { pass: null, index: -1 });
      return;
    }
    const open = [...this.#watched.values()].filter(({ pass }) => pass !== null);
    const large = open.filter((watched) => costOf(watched) > MAX_AWAITED_STACKS);
    // Each scrape starts the small namespaces again, so hundreds of them would leave no steps for the large ones.
    this.#isTurnOfLarge = !this.#isTurnOfLarge && large.length > 0;
    const line = this.#isTurnOfLarge ? large : open;
    for (let steps = 0; steps < MAX_STEPS_PER_SLICE && line.length > 0; steps++) {
      const watched = line.shift()!;
      const continues = this.#step(watched);
      if (continues && costOf(watched) <= MAX_AWAITED_STACKS) line.unshift(watched);
      else {
        if (continues) line.push(watched);
        this.#watched.delete(watched.stacks);
        this.#watched.set(watched.stacks, watched);
      }
      if (runtime.now() - beganMs >= SLICE_MS) break;
    }
    const endedMs = runtime.now();
    this.#restUntilMs = endedMs + Math.min(MAX_REST_MS, (endedMs - beganMs) * REST_FACTOR);
    this.#planSlice();
  }

  /** Returns false if the pass has ended. */
  #step(watched: Watched): boolean {
    try {
      const step = watched.pass!.next();
      if (step.done !== true) return true;
      watched.latest = step.value;
    } catch (error) {
      watched.latest = null;
      this.#warn(error);
    }
    watched.pass = null;
    return false;
  }

  /**
   * Warns only once, because every scrape tries again. It does not throw, so that an unreadable machine does
   * not hide the node's other metrics.
   */
  #warn(error: unknown): void {
    if (!this.#hasWarned)
      this.#node.logger.warn({ err: error }, 'the stacks cannot be read, so they are not monitored');
    this.#hasWarned = true;
  }
}

/** Someone who has just removed the failed values must not be told of them by an older survey. */
function withCurrentFailures({ namespace, latest, stacks }: Watched): NamespaceStacks[] {
  if (latest === null) return [];
  const described = latest.described.map((one) =>
    hasFailures(one) ? { ...one, failed: stacks.sizeOf(failedNameOf(one.name)) ?? 0 } : one,
  );
  return [{ namespace, described, omitted: latest.omitted }];
}

function costOf({ stacks, locks }: StackSources): number {
  return STACKS_PER_NAMESPACE + stacks.count + STACKS_PER_LOCK * (locks?.counts?.()['locks'] ?? 0);
}
