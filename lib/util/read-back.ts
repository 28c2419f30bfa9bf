/* What readers get of the output of a schema, as types. `schema-types.ts` does the same with values. */

/** For `ReadBack`: the names of a value's methods. */
export type MethodNames<Value> = {
  [Key in keyof Value]-?: unknown extends Value[Key]
    ? never
    : [Value[Key]] extends [undefined]
      ? never
      : Value[Key] extends (...args: never[]) => unknown
        ? Key
        : never;
}[keyof Value];

/** For `ReadBack`: what a schema accepts in one field. */
export type InputField<Input, Key> = unknown extends Input
  ? unknown
  : Input extends unknown
    ? Input[Key & keyof Input]
    : never;

/** What is stored of an instance: what its `toJSON` returns, or else its fields. */
export type StoredInstance<Instance, Depth extends 0[]> = Instance extends { toJSON(): infer Json }
  ? Json
  : {
      [Key in keyof Instance as Exclude<Key, MethodNames<Instance>>]: ReadBack<
        never,
        Instance[Key],
        [...Depth, 0]
      >;
    };

/**
 * The output of a schema as workers and readers get it. An instance of a class arrives as plain data, unless the schema
 * accepts that data, and so can make the instance again. Recursive types are followed to a depth of six.
 */
export type ReadBack<Input, Output, Depth extends 0[] = []> = unknown extends Output
  ? Output
  : Depth['length'] extends 6
    ? Output
    : Output extends string | number | bigint | boolean | null | undefined | Date | Uint8Array | URL
      ? Output
      : Output extends readonly unknown[]
        ? { [At in keyof Output]: ReadBack<InputField<Input, number>, Output[At], [...Depth, 0]> }
        : [MethodNames<Output>] extends [never]
          ? { [Key in keyof Output]: ReadBack<InputField<Input, Key>, Output[Key], [...Depth, 0]> }
          : [StoredInstance<Output, Depth>] extends [Input]
            ? Output
            : StoredInstance<Output, Depth>;

/** Selects an overload only for a schema whose output is known to lose its methods. Generic code keeps its types. */
export type IfMethodsAreLost<Input, Output> = [ReadBack<Input, Output>] extends [Output] ? never : unknown;
