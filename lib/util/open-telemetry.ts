import { warnOnce } from './warn-once.ts';

/*
 * The little of OpenTelemetry that this package uses. All 1.x copies of `@opentelemetry/api` in a process share what an app
 * registers through these two symbols. So nothing is imported, also in an app that is bundled.
 */

const API = Symbol.for('opentelemetry.js.api.1');
const SPAN_KEY = Symbol.for('OpenTelemetry Context Key SPAN');
const ERROR_STATUS = 2;
const TRACEPARENT = /^00-((?!0{32})[\da-f]{32})-((?!0{16})[\da-f]{16})-([\da-f]{2})$/;

export const SpanKind = { producer: 3, consumer: 4 } as const;

type Attributes = Readonly<Record<string, string | number | undefined>>;

interface SpanContext {
  readonly traceId: string;
  readonly spanId: string;
  readonly traceFlags: number;
  readonly isRemote?: boolean;
}

interface Span {
  spanContext(): SpanContext;
  setAttribute(name: string, value: string | number): unknown;
  setStatus(status: { code: number; message: string }): unknown;
  recordException(error: Error | string): void;
  end(): void;
}

interface Context {
  getValue(key: symbol): unknown;
  setValue(key: symbol, value: unknown): Context;
}

interface SpanOptions {
  readonly kind: number;
  readonly attributes: Attributes;
  readonly links?: readonly { readonly context: SpanContext }[];
}

interface Registered {
  readonly trace: {
    getTracer(name: string): { startSpan(name: string, options: SpanOptions, context: Context): Span };
  };
  readonly context: { active(): Context; with<T>(context: Context, run: () => T): T };
}

function registered(): Partial<Registered> | undefined {
  return (globalThis as { [API]?: Partial<Registered> })[API];
}

/** Whether the app has registered a tracer provider and a context manager. The other functions need that. */
export function isTracing(): boolean {
  const api = registered();
  return api?.trace !== undefined && api.context !== undefined;
}

/** One span. Nothing that the app's tracer throws leaves this class: tracing must never fail the work that it watches. */
export class Trace {
  #span: Span | undefined;
  #context: Context | undefined;

  /**
   * The span is linked to `origins`, which are W3C `traceparent`s. A single one is also its parent; otherwise the active
   * span is.
   */
  constructor(name: string, options: SpanOptions, origins: readonly (string | undefined)[]) {
    quietly(() => {
      const { trace, context } = registered() as Registered;
      const links = origins.flatMap((origin) => linkTo(origin) ?? []);
      const remote = origins.length === 1 ? links[0]?.context : undefined;
      const parent = remote
        ? context.active().setValue(SPAN_KEY, { spanContext: () => remote })
        : context.active();
      this.#span = trace.getTracer('cordwood').startSpan(name, { ...options, links }, parent);
      this.#context = parent.setValue(SPAN_KEY, this.#span);
    });
  }

  /** Calls `work` exactly once, with this as the active span if that is possible. */
  run<T>(work: () => T): T {
    const context = this.#context;
    let ended: { value: T } | { error: unknown } | undefined;
    const once = (): NonNullable<typeof ended> => {
      try {
        return (ended ??= { value: work() });
      } catch (error) {
        return (ended = { error });
      }
    };
    if (context !== undefined) quietly(() => (registered() as Registered).context.with(context, once));
    const outcome = once();
    if ('error' in outcome) throw outcome.error;
    return outcome.value;
  }

  set(name: string, value: string): void {
    quietly(() => this.#span?.setAttribute(name, value));
  }

  end(failure?: { readonly error: unknown }): void {
    const span = this.#span;
    if (span === undefined) return;
    if (failure !== undefined) {
      const { error } = failure;
      const { code, name = '_OTHER', message = 'failed' } = quietly(() => detailsOf(error)) ?? {};
      quietly(() => span.setStatus({ code: ERROR_STATUS, message }));
      quietly(() => span.recordException(error instanceof Error ? error : message));
      this.set('error.type', code ?? name);
    }
    quietly(() => span.end());
  }
}

function detailsOf(error: unknown): Partial<Record<'code' | 'name' | 'message', string>> {
  if (typeof error === 'string') return { message: error };
  const { code, name, message } = Object(error) as Record<string, unknown>;
  return Object.fromEntries(
    Object.entries({ code, name, message }).filter(([, one]) => typeof one === 'string'),
  );
}

function quietly<T>(trace: () => T): T | undefined {
  try {
    return trace();
  } catch (error) {
    const why = error instanceof Error ? error.message : 'no reason';
    warnOnce('CORDWOOD_TRACING', `OpenTelemetry has thrown an error, so spans may be missing: ${why}`);
    return undefined;
  }
}

/** Returns the W3C `traceparent` of the active span; undefined if there is none. */
export function activeTraceparent(): string | undefined {
  return quietly(() => {
    const span = registered()?.context?.active().getValue(SPAN_KEY) as Span | undefined;
    if (span === undefined) return undefined;
    const { traceId, spanId, traceFlags } = span.spanContext();
    const traceparent = `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, '0')}`;
    return TRACEPARENT.test(traceparent) ? traceparent : undefined;
  });
}

function linkTo(traceparent = ''): { context: SpanContext } | undefined {
  const [, traceId, spanId, flags] = TRACEPARENT.exec(traceparent) ?? [];
  if (traceId === undefined) return undefined;
  return { context: { traceId, spanId: spanId!, traceFlags: parseInt(flags!, 16), isRemote: true } };
}
