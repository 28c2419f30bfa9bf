/* What readers get of the output of a schema, as types. `schema-types.ts` does the same with values. */

type Method = (...args: never[]) => unknown;
/** msgpack keeps these, or reading restores them. */
type Kept = string | number | bigint | boolean | null | undefined | Date | Uint8Array | URL;
type MethodsOf<Value> = {
  [Key in keyof Value]-?: unknown extends Value[Key]
    ? never
    : [Value[Key]] extends [undefined]
      ? never
      : Value[Key] extends Method
        ? Key
        : never;
}[keyof Value];
type FieldOf<Input, Key> = unknown extends Input
  ? unknown
  : Input extends unknown
    ? Input[Key & keyof Input]
    : never;
/** Recursive types are followed to this depth. */
type Deepest = [0, 0, 0, 0, 0, 0];

/** What is stored of an instance: what its `toJSON` returns, or else its fields. */
type Stored<Instance, Depth extends 0[]> = Instance extends { toJSON(): infer Json }
  ? Json
  : {
      [Key in keyof Instance as Exclude<Key, MethodsOf<Instance>>]: ReadBack<
        never,
        Instance[Key],
        [...Depth, 0]
      >;
    };

/**
 * The output of a schema as workers and readers get it. An instance of a class arrives as plain data, unless the schema
 * accepts that data, and so can make the instance again.
 */
export type ReadBack<Input, Output, Depth extends 0[] = []> = unknown extends Output
  ? Output
  : Depth extends Deepest
    ? Output
    : Output extends Kept
      ? Output
      : Output extends readonly unknown[]
        ? { [At in keyof Output]: ReadBack<FieldOf<Input, number>, Output[At], [...Depth, 0]> }
        : [MethodsOf<Output>] extends [never]
          ? { [Key in keyof Output]: ReadBack<FieldOf<Input, Key>, Output[Key], [...Depth, 0]> }
          : [Stored<Output, Depth>] extends [Input]
            ? Output
            : Stored<Output, Depth>;

/** Selects an overload only for a schema whose output is known to lose its methods. Generic code keeps its types. */
export type IfMethodsAreLost<Input, Output> = [ReadBack<Input, Output>] extends [Output] ? never : unknown;
