/** How workflows store their runs, for restores and exports. Only this folder imports extensions. */
export { idOf, isHead, workflowCopy } from '../extensions/workflows/copy.ts';
export {
  type Head,
  idInList,
  listPrefix,
  RunKeys,
  storeName,
  upkeepName,
} from '../extensions/workflows/layout.ts';
export { runDeletionOf } from '../extensions/workflows/undo.ts';
