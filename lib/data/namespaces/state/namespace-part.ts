import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import {
  DEFAULT_NAMESPACE,
  isNamespace,
  MAX_NAMESPACES,
  NAMESPACE_OPS,
} from '../../../../protocol/namespaces.ts';
import { CommandReader, limitOf } from '../../../bytes/command-reader.ts';
import { writeArrayHeader, writeNil, writeText, writeUint } from '../../../bytes/msgpack-in-place.ts';
import { NamespaceReader } from '../../../bytes/namespace-reader.ts';
import { poolsOf, SlabPool } from '../../../bytes/slab-pool.ts';
import {
  IDS,
  NESTED,
  type NamespaceUsage,
  type NestedMachines,
  BUILT_IN_PARTS,
  type BuiltInPart,
} from '../../../machine/abilities.ts';
import { builtInPart } from '../../../machine/baseline.ts';
import { attach } from '../../../machine/lookups.ts';
import {
  CONTENTS,
  type Askable,
  type Child,
  type Contents,
  holdersOf,
  type Route,
} from '../../../machine/router.ts';
import type { MachinePart } from '../../../machine/combined/combine.ts';
import { CombinedSnapshot, readSections, type Section } from '../../../machine/combined/combined-snapshot.ts';
import { isOfEngine } from '../../../machine/features.ts';
import { Level, LeveledMachine } from '../../../machine/level.ts';
import { refuseWith } from '../../../machine/shared/refusals.ts';
import {
  askMachine,
  type Calendar,
  type ChangeMeta,
  type PartPauses,
  type SnapshotView,
  type StateMachine,
  type TickMeta,
} from '../../../machine/state-machine.ts';
import { topicOf, Topics } from '../../../machine/topics.ts';
import { NamespaceOp, Namespaces } from '../operations.ts';
import { Drops, withId } from './drops.ts';
import { Tenant, Tenants } from './tenants.ts';

/** The objects of an empty machine. */
const HEAP_BYTES_PER_MACHINE = 256 << 10;
/** From this level on, a namespace that is made again continues the job ids of the one that was dropped. */
const KEPT_IDS_LEVEL = 3;

/**
 * Holds one whole machine for each namespace, and passes requests on to it. No data type knows of namespaces, so none can
 * forget to keep them apart.
 *
 * A snapshot is a `CombinedSnapshot` with a section for each namespace. Its list of names has the lines
 * `+NAME COMMANDS [ID_FLOOR]` for each namespace, and those of `Drops`.
 */
export class NamespacePart extends LeveledMachine implements MachinePart {
  readonly name = 'namespace';
  /** @internal */
  readonly [BUILT_IN_PARTS]: readonly BuiltInPart[] = builtInPart('namespace');
  readonly version = 1;
  readonly ops: readonly [number, number] = NAMESPACE_OPS;
  /** Each namespace has a quota of its own, so its data does not count for the machine around it. */
  readonly storedBytes: number = 0;
  /** @internal */
  readonly [NESTED]: NestedMachines;
  /** @internal */
  readonly [CONTENTS]: Contents = {
    children: () => this.#children(),
    route: (to, bytes, end) => this.#route(to, bytes, end),
  };
  readonly calendar: Calendar;
  #newMachine: () => StateMachine;
  readonly #reader = new CommandReader(Namespaces, this.level);
  readonly #wrapper = new NamespaceReader();
  #tenants = new Tenants();
  #drops = new Drops();
  /** The active features of the machine around this part, in their order. */
  #features: readonly string[] = [];
  /** An empty machine that answers queries for namespaces that do not exist. No command is applied to it. */
  #empty: StateMachine | null = null;
  #topics = new Topics();
  #onDropped: (name: string) => void = () => undefined;
  #pauses: PartPauses | undefined;
  readonly #touchAll = (): void => this.#tenants.byName.forEach((tenant) => this.#tenants.touch(tenant));
  #starts = new Int32Array(64);
  /** An empty pool, through which machines that are created later find the node's pager. */
  readonly #pool = new SlabPool({ lastId: 0, anyOpen: () => false });
  /** The child that stands for the namespaces themselves: it gets the requests that list and drop them. */
  readonly #own: Askable;

  constructor(newMachine: () => StateMachine) {
    // A numbered level activates all parts at once, and the inner machines need them.
    super(new Level(KEPT_IDS_LEVEL));
    this.#newMachine = newMachine;
    this[NESTED] = {
      usage: () => [...this.#tenants.byName.values()].map(usageOf),
      snapshotOf: (name) => snapshotOf([this.#tenants.byName.get(name) ?? []].flat(), new Drops()),
      bytesOf: (name) => bytesOf(this.#tenants.byName.get(name)),
      featureOf: (bytes, start, end) => {
        const inner = this.#wrapper.read(bytes, start, end);
        return inner < 0 ? null : (this.#machineAt(bytes, inner).featureOf?.(bytes, inner, end) ?? null);
      },
      attach: (context, prefix) => {
        this.#topics = context.topics;
        this.#onDropped = (name) => context.onNamespaceDropped?.(name);
        this.#pauses = context.pauses;
        this.#pauses?.listeners.add(this.#touchAll);
        this.#empty = null;
        this.#newMachine = () => {
          const machine = newMachine();
          attach(machine, context, prefix);
          return machine;
        };
      },
      activate: (feature) => this.#activateInside(feature),
      restoreFeatures: (features) => {
        this.#features = features.filter((feature) => !isOfEngine(feature));
        this.#empty = null;
      },
    };
    const tenants = (): Tenants => this.#tenants;
    this.#own = {
      get heapBytes() {
        return HEAP_BYTES_PER_MACHINE * tenants().byName.size;
      },
      pools: [this.#pool],
      makesRoom: (bytes, start, end) => this.#reader.makesRoom(bytes, start, end),
    };
    this.calendar = {
      get isEmpty() {
        return tenants().isEmpty;
      },
      get nextMs() {
        return tenants().nextMs;
      },
      commandsAt: (wallMs, clusterMs) => tenants().commandsAt(wallMs, clusterMs),
    };
  }

  levelOf(): number {
    return 2;
  }

  *#children(): Generator<Child> {
    yield { machine: this.#own };
    for (const { machine, name } of this.#tenants.byName.values()) yield { machine, namespace: name };
  }

  #route(to: Route, bytes: Uint8Array, end: number): void {
    const inner = this.#wrapper.read(bytes, to.start, end);
    if (inner < 0) {
      to.machine = this.#own;
      return;
    }
    const { nameAt } = this.#wrapper;
    const tenant = this.#tenants.find(bytes, nameAt, inner);
    to.machine = tenant?.machine ?? this.#machineAt(bytes, inner);
    to.start = inner;
    to.namespace = tenant?.name ?? this.#wrapper.name(bytes, inner);
    to.scope = tenant?.scope ?? topicOf(bytes, nameAt, inner);
  }

  /** Omits the counts of the inner machines, which would overwrite those of the outer machine. */
  counts(): Readonly<Record<string, number>> {
    return { namespaces: this.#tenants.byName.size };
  }

  apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number {
    const inner = this.#wrapper.read(bytes, start, end);
    if (inner < 0)
      return this.#reader.command(bytes, start, end) === NamespaceOp.drop
        ? this.#drop(out, meta)
        : this.#reader.refuse(out);
    const tenants = this.#tenants;
    let tenant = tenants.find(bytes, this.#wrapper.nameAt, inner);
    if (tenant === undefined) {
      const name = this.#wrapper.name(bytes, inner);
      if (!isNamespace(name) || name === DEFAULT_NAMESPACE)
        return this.#reader.refuse(out, 'Not the name of a namespace.');
      if (tenants.byName.size >= MAX_NAMESPACES)
        return refuseWith(out, Status.limit, 'tooManyNamespaces', MAX_NAMESPACES);
      tenants.add((tenant = new Tenant(name, this.#paged(this.#make()))));
      tenant.idFloor = this.#drops.idFloorOf(name);
      this.#continue(name, tenant.machine);
      this.#drops.delete(name);
    }
    tenants.touch(tenant);
    tenant.commands++;
    this.#topics.scope = tenant.scope;
    const status = tenant.machine.apply(bytes, inner, end, out, meta);
    this.#topics.scope = 0;
    return status;
  }

  query(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number {
    const inner = this.#wrapper.read(bytes, start, end);
    if (inner < 0)
      return this.#reader.query(bytes, start, end) === NamespaceOp.namespaces
        ? this.#list(out)
        : this.#reader.refuse(out);
    const tenant = this.#tenants.find(bytes, this.#wrapper.nameAt, inner);
    if (tenant !== undefined) tenant.queries++;
    return askMachine(tenant?.machine ?? this.#machineAt(bytes, inner), bytes, inner, end, out, meta);
  }

  /** Announces the commands of one namespace that follow each other, as those of one connection do. */
  lookAhead(bytes: Uint8Array, starts: Int32Array, count: number): boolean {
    if (this.#starts.length < count) this.#starts = new Int32Array(count);
    let isOfUse = false;
    let current: Tenant | undefined;
    let own = 0;
    for (let i = 0; i <= count; i++) {
      const inner = i < count ? this.#wrapper.read(bytes, starts[i]!, bytes.length) : -1;
      const tenant = inner < 0 ? undefined : this.#tenants.find(bytes, this.#wrapper.nameAt, inner);
      if (tenant !== current) {
        if (current?.machine.lookAhead?.(bytes, this.#starts, own) === true) isOfUse = true;
        current = tenant;
        own = 0;
      }
      if (tenant !== undefined) this.#starts[own++] = inner;
    }
    return isOfUse;
  }

  dueMs(): number | null {
    return this.#tenants.dueMs();
  }

  tick(meta: TickMeta): void {
    this.#tenants.tick(meta, this.#topics);
  }

  snapshot(): SnapshotView {
    return snapshotOf([...this.#tenants.byName.values()], this.#drops);
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const restored = new Map<string, Tenant>();
    const lines = await readSections(chunks, (name) => {
      const tenant = new Tenant(name, this.#paged(this.#newMachine()));
      tenant.machine.restoreFeatures?.(this.#features);
      restored.set(name, tenant);
      return sectionOf(tenant);
    });
    this.#tenants = new Tenants();
    this.#drops = new Drops();
    for (const line of lines) {
      if (!line.startsWith('+')) {
        this.#drops.load(line);
        continue;
      }
      const [name, commands, idFloor = 0] = line.slice(1).split(' ');
      const tenant = restored.get(name!)!;
      tenant.commands = Number(commands);
      setIdFloor(tenant.machine, (tenant.idFloor = Number(idFloor)));
    }
    for (const tenant of restored.values()) {
      for (const feature of this.#features) tenant.machine.activate?.(feature);
      this.#tenants.add(tenant);
    }
  }

  #activateInside(feature: string): void {
    if (this.#features.includes(feature)) return;
    this.#features = [...this.#features, feature];
    this.#empty?.activate?.(feature);
    for (const tenant of this.#tenants.byName.values()) {
      this.#tenants.touch(tenant);
      tenant.machine.activate?.(feature);
    }
  }

  #make(): StateMachine {
    const machine = this.#newMachine();
    for (const feature of this.#features) machine.activate?.(feature);
    return machine;
  }

  #paged(machine: StateMachine): StateMachine {
    for (const pool of poolsOf(machine)) pool.pageTo(this.#pool.pager);
    return machine;
  }

  /** Returns the machine for the request that `#wrapper` has read, for anything but a change. */
  #machineAt(bytes: Uint8Array, inner: number): StateMachine {
    const tenant = this.#tenants.find(bytes, this.#wrapper.nameAt, inner);
    if (tenant !== undefined) return tenant.machine;
    this.#empty ??= this.#make();
    this.#continue(this.#wrapper.name(bytes, inner), this.#empty);
    return this.#empty;
  }

  /** Lets an empty machine follow the namespace of this name that was dropped, if there was one. */
  #continue(name: string, machine: StateMachine): void {
    machine.beginAt?.(this.#drops.revisionOf(name));
    setIdFloor(machine, this.#drops.idFloorOf(name));
  }

  #drop(out: ByteWriter, { revision }: ChangeMeta): number {
    const tenant = this.#tenants.byName.get(this.#reader.slot('name').text.toString());
    writeNil(out);
    if (tenant === undefined) return Status.notFound;
    const lastId = this.level.inForce >= KEPT_IDS_LEVEL ? lastIdOf(tenant) : 0;
    this.#tenants.delete(tenant);
    this.#topics.touchAll();
    this.#onDropped(tenant.name);
    this.#pauses?.review();
    for (const pool of poolsOf(tenant.machine)) pool.retire();
    this.#drops.add(tenant.name, { revision, lastId });
    return Status.ok;
  }

  #list(out: ByteWriter): number {
    const [prefix, after] = ['prefix', 'after'].map((field) => this.#reader.slot(field).text.toString());
    const listed = this[NESTED]
      .usage()
      .filter(({ name }) => name.startsWith(prefix!) && name > after!)
      .sort((a, b) => (a.name < b.name ? -1 : 1))
      .slice(0, limitOf(this.#reader));
    writeArrayHeader(out, listed.length);
    for (const { name, bytes, commands } of listed) {
      writeArrayHeader(out, 3);
      writeText(out, name);
      writeUint(out, bytes);
      writeUint(out, commands);
    }
    return Status.ok;
  }
}

function lastIdOf({ machine, idFloor }: Tenant): number {
  return Math.max(idFloor, ...Array.from(holdersOf(machine, IDS), (holder) => holder.machine[IDS].last()));
}

function setIdFloor(machine: StateMachine, id: number): void {
  for (const holder of holdersOf(machine, IDS)) holder.machine[IDS].setFloor(id);
}

function bytesOf(tenant: Tenant | undefined): number {
  if (tenant === undefined) return 0;
  if (tenant.bytes < 0) tenant.bytes = tenant.machine.storedBytes ?? 0;
  return tenant.bytes;
}

function usageOf(tenant: Tenant): NamespaceUsage {
  const { name, commands, queries } = tenant;
  return { name, bytes: bytesOf(tenant), commands, queries };
}

function snapshotOf(tenants: readonly Tenant[], drops: Drops): SnapshotView {
  return new CombinedSnapshot(tenants.map(sectionOf), [
    ...tenants.map(({ name, commands, idFloor }) => withId(`+${name} ${commands}`, idFloor)),
    ...drops.lines(),
  ]);
}

function sectionOf({ name, machine }: Tenant): Section {
  return {
    name,
    version: machine.version,
    oldestVersion: machine.oldestVersion,
    snapshot: () => machine.snapshot(),
    restore: (chunks, version) => machine.restore(chunks, version),
  };
}
