/** Returns a number with its noun, for a message: "1 entry", "2 entries". `many` is `one` with an s unless given. */
export function counted(count: number, one: string, many = `${one}s`): string {
  return `${count} ${count === 1 ? one : many}`;
}
