import { CordwoodError } from '../../../protocol/errors.ts';
import { DEFAULT_NAMESPACE, isNamespace, NAMESPACE_FORM } from '../../../protocol/namespaces.ts';
import { holdingsOf, type Requests } from '../../node/api/requests.ts';
import type { DataType } from '../../operations/data-type.ts';
import { Permissions } from '../../operations/permissions.ts';
import { Scope } from '../../operations/scope.ts';
import type { Finding } from '../../util/finding.ts';
import type { Caller } from './caller.ts';
import { everybody, type Identities, isConfinedInVain } from './identities.ts';
import { nestedIn } from '../../machine/questions.ts';

/** Callers who may choose can name any number of namespaces. */
const MAX_KEPT = 4096;

/** Decides which part of the data each caller reaches. Equal scopes are the same object until the `--auth` file changes. */
export class Scopes {
  readonly #node: Requests;
  readonly #types: readonly DataType[];
  readonly #access: { readonly identities: Identities } | null;
  readonly #scopes = new Map<string, Scope>();
  #identities: Identities = everybody;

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
   * Returns the scope of a caller who has asked for the namespace `chosen`; null if nothing holds it back.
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
    if (own === undefined && namespace === DEFAULT_NAMESPACE && !quotas.has(namespace)) return null;
    const user = own === undefined ? undefined : caller!.name;
    return this.#kept(user === undefined ? namespace : `/${user}`, () => {
      const permissions = caller?.only && this.#permissionsOf(caller);
      return new Scope({ namespace, user, permissions, maxBytes: quotas.get(namespace) });
    });
  }

  /** Returns the scope in which the server returns what it has taken for a caller who has left. Nothing may refuse that. */
  ofServer({ namespace }: Scope): Scope {
    return this.#kept(`:${namespace}`, () => new Scope({ namespace, keepsKeys: true }));
  }

  /** What `cordwood explain` says about entries of the file that allow more or less than they seem to. */
  get findings(): Finding[] {
    const identities = this.#follow();
    const faults = identities.confined.flatMap((caller) => {
      const { namespace, permissions } = this.of(caller, undefined)!;
      const isMissing =
        namespace !== DEFAULT_NAMESPACE && nestedIn(this.#node.replica?.machine) === undefined;
      const own = [
        ...(permissions?.faults ?? []),
        ...(isMissing ? ['the state machine has no namespaces'] : []),
      ];
      return own.map((fault) => `${caller.name} may do less than the --auth file says: ${fault}`);
    });
    if (isConfinedInVain(identities))
      faults.push(
        'clients without a token reach all namespaces: take the permissions of "anonymous" away, or confine it',
      );
    return faults.map((message) => ({ topic: 'clients', code: 'AUTH_FILE', severity: 'warning', message }));
  }

  #follow(): Identities {
    const identities = this.#access?.identities ?? everybody;
    if (identities !== this.#identities) this.#scopes.clear();
    return (this.#identities = identities);
  }

  #kept(key: string, make: () => Scope): Scope {
    let scope = this.#scopes.get(key);
    if (scope === undefined) {
      if (this.#scopes.size >= MAX_KEPT) this.#scopes.clear();
      this.#scopes.set(key, (scope = make()));
    }
    return scope;
  }

  #permissionsOf({ only }: Caller): Permissions {
    const { name, keeps } = holdingsOf(this.#node);
    return new Permissions(only!, this.#types, { name, keeps, calls: this.#node.replica?.machine.calls });
  }
}
