import { CordwoodError } from '../../../protocol/errors.ts';
import {
  DEFAULT_NAMESPACE,
  isNamespace,
  MAX_NAMESPACES,
  NAMESPACE_FORM,
} from '../../../protocol/namespaces.ts';
import type { Requests } from '../../node/8-api/requests/requests.ts';
import type { DataType } from '../../operations/data-type.ts';
import type { Grant } from '../../operations/grants.ts';
import { Permissions } from '../../operations/permissions.ts';
import { Quota } from '../../operations/quota.ts';
import { Scope } from '../../operations/scope.ts';
import type { Finding } from '../../util/finding.ts';
import { type Caller, mayDo } from './caller.ts';
import { everybody, type Identities, isConfinedInVain } from './identities.ts';
import { nestedIn } from '../../machine/nested.ts';
import { sizeOf } from '../../machine/faults/callback-faults.ts';
import { INTERNALS } from '../../node/8-api/requests/internals.ts';

/** Bounds the cache of scopes, because unconfined callers can name any number of namespaces. */
const MAX_KEPT = 4096;
/** A template can make the same mistake for thousands of users. */
const MAX_FAULTS = 20;
/** The share of a quota from which it is reported. The alert CordwoodNamespaceAlmostFull has the same. */
const NEARLY_FULL = 0.8;

/** Decides which part of the data each caller reaches. Equal scopes are the same object until the `--auth` file changes. */
export class Scopes {
  readonly #node: Requests;
  readonly #types: readonly DataType[];
  readonly #access: { readonly identities: Identities } | null;
  readonly #scopes = new Map<string, Scope>();
  #identities: Identities = everybody;
  /** The mistakes in the file; null until somebody asks. */
  #faults: string[] | null = null;

  constructor(
    node: Requests,
    types: readonly DataType[],
    access: { readonly identities: Identities } | null,
  ) {
    this.#node = node;
    this.#types = types;
    this.#access = access;
  }

  /**
   * Returns the scope of a caller who has asked for the namespace `chosen`; null if no restriction applies.
   *
   * @throws CordwoodError `MALFORMED`; `UNAUTHORIZED` if the caller is confined to another one
   */
  of(caller: Caller | undefined, chosen: string | undefined): Scope | null {
    const { quotas } = this.#follow();
    const own = caller?.namespace;
    if (chosen !== undefined && !isNamespace(chosen))
      throw new CordwoodError('MALFORMED', `the name of a namespace ${NAMESPACE_FORM}`);
    const namespace = own ?? chosen ?? DEFAULT_NAMESPACE;
    if (namespace !== (chosen ?? namespace))
      throw new CordwoodError('UNAUTHORIZED', `${caller!.name} is confined to the namespace ${namespace}`);
    const mayDrop = caller?.mayDropNamespaces !== false;
    if (own === undefined && namespace === DEFAULT_NAMESPACE && !quotas.has(namespace) && mayDrop)
      return null;
    const user = own === undefined ? undefined : caller!.name;
    return this.#kept(user === undefined ? `${mayDrop ? '' : '!'}${namespace}` : `/${user}`, () => {
      const permissions = caller?.only && this.#permissionsOf(caller);
      const maxBytes = quotas.get(namespace);
      const quota = maxBytes === undefined ? undefined : new Quota(maxBytes);
      return new Scope({ namespace, user, permissions, quota, mayDrop });
    });
  }

  /**
   * Returns the scope in which the server gives back what it has taken for a disconnected caller. It has no
   * quota or permissions, because nothing may refuse that.
   */
  ofServer({ namespace }: Scope): Scope {
    return this.#kept(`:${namespace}`, () => new Scope({ namespace, keepsKeys: true }));
  }

  /** What `cordwood explain` says about entries of the file that allow more or less than they seem to, and about quotas. */
  get findings(): Finding[] {
    const { quotas, unclaimed } = this.#follow();
    const machine = this.#node[INTERNALS].replica.machine;
    const nested = nestedIn(machine);
    const bytes = new Map(nested?.usage().map(({ name, bytes: own }) => [name, own]));
    const count = bytes.size;
    bytes.set(DEFAULT_NAMESPACE, sizeOf(machine, 'storedBytes') ?? 0);
    const faults = [
      ...(this.#faults ??= this.#findFaults(nested !== undefined)),
      // A namespace with data is not reported, because unconfined clients may use it.
      ...unclaimed
        .filter((name) => !bytes.has(name))
        .map(
          (name) =>
            `the namespace ${name} has a quota, but no user and no data: check its name in the --auth file`,
        ),
    ];
    const shown = faults.slice(0, MAX_FAULTS);
    if (faults.length > MAX_FAULTS)
      shown.push(`the --auth file has ${faults.length - MAX_FAULTS} more problems that are not listed`);
    return [
      ...shown.map((message): Finding => ({
        topic: 'clients',
        code: 'AUTH_FILE',
        severity: 'warning',
        message,
      })),
      ...[...bytes].flatMap(([name, own]) => aboutQuota(name, own, quotas.get(name) ?? Infinity)),
      ...aboutCount(count),
    ];
  }

  #findFaults(hasNamespaces: boolean): string[] {
    const identities = this.#identities;
    // A file has thousands of users, but few distinct forms of grants. Building `Permissions` for each user
    // would stall the node for seconds.
    const byForm = new Map<string, Permissions>();
    const permissionsLike = (caller: Caller): Permissions => {
      const form = formOf(caller.only!);
      if (!byForm.has(form)) byForm.set(form, this.#permissionsOf(caller));
      return byForm.get(form)!;
    };
    const faults = identities.confined.flatMap((caller) => {
      const { namespace } = caller;
      const permissions = caller.only && permissionsLike(caller);
      const lacking = [...(permissions?.rightsOfRoles ?? [])].filter(
        (right) => caller.rights !== 0 && !mayDo(caller, right),
      );
      const own = [
        ...(permissions?.faults ?? []),
        ...lacking.map((right) => `its role needs the permission "${right}"`),
        ...(namespace === DEFAULT_NAMESPACE || hasNamespaces ? [] : ['the state machine has no namespaces']),
      ];
      return own.map((fault) => `${caller.name} has less access than the --auth file specifies: ${fault}`);
    });
    const inVain =
      'clients without a token reach all namespaces: remove the permissions of "anonymous" in the --auth file, or confine it to a namespace';
    return [...(isConfinedInVain(identities) ? [inVain] : []), ...identities.doubts, ...faults];
  }

  #follow(): Identities {
    const identities = this.#access?.identities ?? everybody;
    if (identities !== this.#identities) {
      this.#scopes.clear();
      this.#faults = null;
    }
    return (this.#identities = identities);
  }

  #kept(key: string, make: () => Scope): Scope {
    let scope = this.#scopes.get(key);
    if (scope === undefined) {
      if (this.#scopes.size >= MAX_KEPT + this.#identities.confined.length) this.#scopes.clear();
      this.#scopes.set(key, (scope = make()));
    }
    return scope;
  }

  #permissionsOf({ only }: Caller): Permissions {
    const { name, keeps } = this.#node[INTERNALS].holdings;
    return new Permissions(only!, this.#types, {
      name,
      keeps,
      calls: this.#node[INTERNALS].replica.machine.calls,
    });
  }
}

/** Grants that differ only in their names have the same form, and so the same faults. */
function formOf(grants: readonly Grant[]): string {
  const forms = grants.map(({ kind, role, operations, name, prefix }) =>
    JSON.stringify([kind, role, operations, (name ?? prefix) === undefined]),
  );
  return forms.join();
}

function aboutCount(namespaces: number): Finding[] {
  if (namespaces < NEARLY_FULL * MAX_NAMESPACES) return [];
  const state = namespaces >= MAX_NAMESPACES ? ', and refuses new ones' : '';
  const message = `the cluster has ${namespaces} of at most ${MAX_NAMESPACES} namespaces${state}: drop those that are no longer used`;
  return [{ topic: 'clients', code: 'MANY_NAMESPACES', severity: 'warning', message }];
}

function aboutQuota(namespace: string, bytes: number, maxBytes: number): Finding[] {
  if (bytes < NEARLY_FULL * maxBytes) return [];
  const isFull = bytes >= maxBytes;
  const state = isFull
    ? 'is full, and refuses new data'
    : `has used ${Math.floor((100 * bytes) / maxBytes)} % of its quota`;
  const message = `the namespace ${namespace} ${state} (${bytes} of ${maxBytes} bytes): remove data, or raise maxBytes in the --auth file`;
  return [{ topic: 'clients', code: isFull ? 'QUOTA_FULL' : 'QUOTA_LOW', severity: 'warning', message }];
}
