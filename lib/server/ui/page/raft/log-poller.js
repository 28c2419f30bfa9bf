/** @import { LogReport } from '../../../../../protocol/client/log-report.ts' */

/** How long a poll waits for followers. A later reply is used by the next poll, so a paused follower delays no other. */
const FOLLOWER_WAIT_MS = 300;

/**
 * Collects the logs of all nodes for one view. Logs grow between requests, so the leader is asked last: a report that is
 * newer than the leader's could show a follower ahead of its leader.
 */
export class LogPoller {
  /** @type {Map<number, LogReport>} */
  #latest = new Map();
  /** @type {Set<number>} */
  #pending = new Set();
  #load;

  /** @param {(id: number) => Promise<LogReport>} load Reports a failure in its result, and never rejects. */
  constructor(load) {
    this.#load = load;
  }

  /**
   * Resolves to a report for each member. Polls must not overlap.
   *
   * @param {LogReport} own The report that was just received from the node that serves the page.
   * @param {readonly number[]} members
   * @returns {Promise<LogReport[]>}
   */
  async poll(own, members) {
    this.#latest.set(own.id, own);
    const followers = members.filter(
      (id) => id !== own.id && !this.#pending.has(id) && !isLeader(this.#latest.get(id)),
    );
    await Promise.race([
      Promise.all(followers.map((id) => this.#refresh(id))),
      new Promise((resolve) => setTimeout(resolve, FOLLOWER_WAIT_MS)),
    ]);
    /** @type {LogReport[]} */
    const reports = members.map(
      (id) => this.#latest.get(id) ?? { id, state: 'silent', problem: 'loading …' },
    );
    // A deposed leader may have become a follower by now, so the highest term comes last.
    const leaders = reports
      .filter((report) => report.state === 'up')
      .filter(isLeader)
      .sort((a, b) => a.term - b.term);
    for (const { id } of leaders) reports[members.indexOf(id)] = await this.#refresh(id);
    return reports;
  }

  /** @param {number} id */
  async #refresh(id) {
    this.#pending.add(id);
    const report = await this.#load(id);
    this.#pending.delete(id);
    this.#latest.set(id, report);
    return report;
  }
}

/** @param {LogReport | undefined} report */
function isLeader(report) {
  return report?.state === 'up' && report.role === 'leader';
}
