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
export type StoredInstance<Instance, Depth extends 0[]> = Instance extends {
  toJSON(...key: never[]): infer Json;
}
  ? Json
  : {
      [Key in keyof Instance as Exclude<Key, MethodNames<Instance>>]: ReadBack<
        never,
        Instance[Key],
        [...Depth, 0]
      >;
    };

/** For `ReadBack`: the other forms in which a reader offers a stored value to a schema that has rejected it. */
export type RetriedForms<Stored> = Stored extends number | bigint
  ? number | bigint | string
  : Stored extends string
    ? URL
    : Stored extends Date
      ? string | number
      : Stored extends null
        ? undefined
        : never;

/** For `ReadBack`: includes `true` if some value of type `Stored` fits `Input`. `Retries` also counts its `RetriedForms`. */
export type MayAccept<
  Input,
  Stored,
  Retries extends boolean,
  Depth extends 0[] = [],
> = Depth['length'] extends 4
  ? true
  : Input extends unknown
    ? Stored extends Input
      ? true
      : Input extends string | number | bigint | boolean | null | undefined | Date | Uint8Array | URL
        ? Input extends Stored | (Retries extends true ? RetriedForms<Stored> : never)
          ? true
          : false
        : [keyof Stored] extends [never]
          ? [MethodNames<Input>] extends [never]
            ? Input extends Stored
              ? true
              : false
            : false
          : [Input, Stored] extends [readonly (infer Wanted)[], readonly (infer Item)[]]
            ? MayAccept<Wanted, Item, Retries, [...Depth, 0]>
            : false extends {
                  [Key in keyof Input]-?: true extends MayAccept<
                    Input[Key],
                    Key extends keyof Stored ? Stored[Key] : undefined,
                    Retries,
                    [...Depth, 0]
                  >
                    ? true
                    : false;
                }[keyof Input]
              ? false
              : true
    : never;

/**
 * The output of a schema as workers and readers get it. An instance of a class arrives as plain data, unless the schema
 * may accept that data, and so can recreate the instance. If the schema accepts the data only after a conversion, such as a
 * number to a string, the types do not show which of the two arrives, and both uses compile. Recursive types are followed to a depth of six.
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
            : true extends MayAccept<NonNullable<Input>, StoredInstance<Output, Depth>, false>
              ? Output
              : true extends MayAccept<NonNullable<Input>, StoredInstance<Output, Depth>, true>
                ? Output & StoredInstance<Output, Depth>
                : StoredInstance<Output, Depth>;

/** Selects an overload only for a schema whose output may lose its methods. Generic code keeps its types. */
export type IfMethodsAreLost<Input, Output> = [ReadBack<Input, Output>, Output] extends [
  Output,
  ReadBack<Input, Output>,
]
  ? never
  : unknown;
