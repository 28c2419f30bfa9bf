/** Puts the `defaults`, pairs of a flag and its value, before `args`. A command refuses a repeated flag, so `args` displace them. */
export function withDefaults(defaults: readonly string[], args: readonly string[]): string[] {
  return [...defaults.filter((_, i) => !args.includes(defaults[i - (i % 2)]!)), ...args];
}
