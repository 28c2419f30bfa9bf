import { h } from './element.js';
import { count, moment } from './format.js';

/** @import { Overview } from '../../overview/overview.ts' */

const FEW = 8;

/**
 * Recent events, newest first.
 *
 * @param {Overview} overview
 */
export function eventsView({ events, time }) {
  const row = (/** @type {Overview['events'][number]} */ { time: at, node, kind, text, times }) =>
    h(
      'li',
      { key: `${node} ${kind} ${text} ${at}` },
      h('time', { datetime: new Date(at).toISOString() }, moment(at, time)),
      h(
        'span',
        null,
        text,
        times > 1 && h('small', null, ` (${count(times)} times)`),
        !text.includes(`node ${node}`) && h('small', null, ` reported by node ${node}`),
      ),
    );
  return [
    h('h2', null, 'Events'),
    events.length === 0 && h('p', { class: 'none' }, 'No events since this node started.'),
    h('ol', { class: 'events' }, events.slice(0, FEW).map(row)),
    events.length > FEW &&
      h(
        'details',
        null,
        h('summary', null, `${events.length - FEW} earlier events`),
        h('ol', { class: 'events' }, events.slice(FEW).map(row)),
      ),
  ];
}
