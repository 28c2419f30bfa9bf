import { DROP_NAMESPACE_OP, MAX_NAMESPACE_BYTES } from '../../../protocol/namespaces.ts';
import { integer, list, pageFields, text } from '../../../protocol/operations/fields.ts';
import { type Operations, operations, read, write } from '../../../protocol/operations/operation.ts';

/** Operations about namespaces. Those within one are wrapped, see `protocol/namespaces.ts`. */
export const NamespaceOp: { readonly drop: 401; readonly namespaces: 405 } = {
  drop: DROP_NAMESPACE_OP,
  namespaces: 405,
};
export type NamespaceOp = (typeof NamespaceOp)[keyof typeof NamespaceOp];

export const Namespaces: Operations<keyof typeof NamespaceOp> = operations(
  {
    name: 'namespace',
    keeps: 'namespaces',
    numbers: NamespaceOp,
    refusals: {
      tooManyNamespaces: 'a cluster has at most {0} namespaces: drop one with "cordwood namespace drop"',
    },
    group: {
      word: 'namespace',
      summary: 'list and drop namespaces',
      help: 'Namespaces isolate the data of different applications. A namespace is created by its first command.',
    },
  },
  {
    namespaces: read(pageFields('name', MAX_NAMESPACE_BYTES), {
      summary: 'list the namespaces',
      help: 'Lists all namespaces except default, with the data size and command count of each.',
      answers: list('namespaces', [text('name'), integer('bytes'), integer('commands')]),
      text: '{bytes}\t{commands}\t{name}',
      http: 'GET /v1/namespaces',
      command: 'namespace list [prefix]',
    }),
    drop: write([text('name', { max: MAX_NAMESPACE_BYTES, help: 'name of the namespace' })], {
      summary: 'delete a namespace with all its data',
      help:
        'Deletes a namespace other than default, with all its data. Stop its ' +
        'clients first: their next command recreates the namespace.',
      makesRoom: true,
      confirms: 'dropped',
      notFound: 'there is no namespace {name} to drop',
      http: 'DELETE /v1/namespaces/:name',
      command: 'namespace drop <name>',
    }),
  },
);
