/**
 * Returns `derive` with a cache, for what follows from a declaration and must not be computed for each request. Declarations
 * never change, and last as long as the process.
 */
export function derived<Declaration extends object, Value extends object>(
  derive: (declaration: Declaration) => Value,
): (declaration: Declaration) => Value {
  const values = new Map<Declaration, Value>();
  return (declaration) => {
    let value = values.get(declaration);
    if (value === undefined) values.set(declaration, (value = derive(declaration)));
    return value;
  };
}
