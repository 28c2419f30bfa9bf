import { type Field, flag, optional, text } from '../../../protocol/operations/fields.ts';
import { MAX_QUEUE_NAME_BYTES } from './limits.ts';

/* What the operations on jobs and those on schedules share. */

export const name: Field = text('name', {
  max: MAX_QUEUE_NAME_BYTES,
  word: 'queue',
  help: 'name of the queue',
});
export const details: Field = optional(flag('details', { help: 'include monitoring statistics' }));
export const AS_JSON = { http: { isJson: true } } as const;
