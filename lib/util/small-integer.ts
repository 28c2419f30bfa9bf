/**
 * Returns the same number, as one of V8's small integers if it fits. A number from a `Float64Array` or from `fs.Stats` is
 * a float to V8 even if it is whole. Where it first meets code or a field that has only seen small integers, V8 discards
 * the compiled functions concerned.
 */
export function asSmallInteger(value: number): number {
  return (value | 0) === value ? value | 0 : value;
}
