import { FairShares } from '../../util/fair-shares.ts';

/** Beyond `MAX_WATCHERS` watchers in total, only apps with fewer than `FEW_WATCHERS` get further places. */
const [MAX_WATCHERS, FEW_WATCHERS] = [256, 32];
/**
 * Eight more greedy apps would use up that reserve. So each app always gets `LEAST_WATCHERS`, up to a total
 * that has room for all namespaces.
 */
const [LEAST_WATCHERS, MAX_WITH_LEAST] = [2, 1280];
/** Places that only the dashboards of admins get. */
const FOR_ADMINS = 32;

/** Decides who may open a WebSocket. */
export class WatcherPlaces {
  readonly #shares = new FairShares(MAX_WATCHERS, FEW_WATCHERS);
  #ofAdmins = 0;

  /** Returns the function that gives the place back; null if there is none. */
  take(owner: string, isAdminDashboard: boolean): (() => void) | null {
    if (isAdminDashboard && this.#ofAdmins < FOR_ADMINS) {
      this.#ofAdmins++;
      return () => this.#ofAdmins--;
    }
    const shares = this.#shares;
    const isOwed = shares.heldBy(owner) < LEAST_WATCHERS && shares.total < MAX_WITH_LEAST;
    if (!isOwed && !shares.hasRoomFor(owner)) return null;
    shares.add(owner, 1);
    return () => shares.add(owner, -1);
  }
}
