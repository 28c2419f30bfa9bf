// A module for `restore --machine` whose machines are different objects with the same parts.
import { combine, type StateMachine } from '../../../lib/index.ts';
import { CounterPart, MapPart, QueuePart, TransactionPart } from '../../../lib/primitives.ts';

const parts = [new MapPart(), new CounterPart(), new QueuePart(), new TransactionPart()];

export default (): StateMachine => combine({ name: 'shop', parts });
