import { asksForTls, parseAddress } from '../../../protocol/address.ts';
import { checkOptions, flag, required, timeMs, type Rules } from '../../util/check-options.ts';

/**
 * Settings for sending the server's metrics to StatsD. Counters and percentiles cover the interval since the previous report.
 *
 * A labelled gauge that ends gets a final 0, unless its node restarts meanwhile. The last 10,000 gauges that the limits on
 * stacks and queues have omitted are still updated.
 *
 * The stacks of Redis and HTTP consumers are not sent, so that their names do not pile up in the daemon. Such a stack has
 * at most one value, no worker and no failed value. Its name is `NAME/CONSUMER/ID`, also with `.` or `:`, where `ID` is a
 * UUID, or at least six hexadecimal digits that mix numerals and letters.
 */
export interface StatsdSettings {
  /** `host:port` of the daemon; the default port is 8125. */
  readonly address: string;
  /** Prefix of every metric name. Default: `cordwood`. */
  readonly prefix?: string | undefined;
  /**
   * Write labels as tags, as Datadog, Telegraf and Vector read them, instead of as parts of the name. A tag loses only
   * `,|#`, white space and control characters.
   */
  readonly tags?: boolean | undefined;
  /** Flush interval in milliseconds. Default: 10,000. */
  readonly intervalMs?: number | undefined;
}

export const STATSD_PORT = 8_125;

const RULES: Rules<StatsdSettings> = {
  address: required({ form: 'host:port', fits: isAddress }),
  prefix: {
    form: 'a name of letters, digits, "_", "-" and "."',
    fits: (value) => typeof value === 'string' && /^[\w.-]+$/.test(value),
  },
  tags: flag,
  intervalMs: timeMs,
};

/** @throws CordwoodError `BAD_OPTION` */
export function checkStatsd(given: string | StatsdSettings): void {
  checkOptions(typeof given === 'string' ? { address: given } : given, RULES, 'statsd.');
}

function isAddress(value: unknown): boolean {
  try {
    return (
      typeof value === 'string' && !asksForTls(value) && parseAddress(value, { port: STATSD_PORT }).port > 0
    );
  } catch {
    return false;
  }
}
