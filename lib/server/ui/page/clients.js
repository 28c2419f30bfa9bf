import { h } from './element.js';
import { count, counted } from './format.js';
import { symbolOf } from './verdict.js';
import { button, cardTable, cell } from './widgets.js';

/** @import { Overview, OverviewClient } from '../../overview/overview.ts' */

/** @type {Readonly<Record<string, { text: string, fits: (client: OverviewClient) => boolean }>>} */
const FILTERS = {
  all: { text: 'All', fits: () => true },
  plain: { text: 'Plaintext', fits: ({ tls }) => !tls },
  tls: { text: 'TLS', fits: ({ tls }) => tls },
  anonymous: { text: 'Anonymous', fits: ({ via }) => via === 'none' },
};

const HEADS = [
  ['Client', 'Address', 'Protocol', 'Encrypted'].map((title) => h('th', { scope: 'col' }, title)),
  ['Connections', 'Requests/s'].map((title) => h('th', { scope: 'col', class: 'number' }, title)),
];

/**
 * The connections to this node.
 *
 * @param {Overview} overview
 * @param {string} filter
 * @param {(filter: string) => void} choose
 */
export function clientsView({ clients, node }, filter, choose) {
  const { plain, tls, anonymous, busiest, more } = clients;
  /** @type {Readonly<Record<string, number>>} */
  const totals = { all: plain + tls, plain, tls, anonymous };
  const shown = busiest.filter((client) => FILTERS[filter]?.fits(client));
  const choices = Object.entries(FILTERS).map(([name, { text }]) => {
    const content = [text, ' ', h('small', null, count(totals[name] ?? 0))];
    return button(content, () => choose(name), { 'aria-pressed': String(name === filter) });
  });
  return [
    h(
      'div',
      { class: 'title' },
      h('h2', { id: 'clients-title' }, 'Clients'),
      h('p', null, `${counted(plain + tls, 'connection')} to node ${node}`),
      h('div', { class: 'choice', role: 'group', 'aria-label': 'Client filter' }, choices),
    ),
    shown.length === 0
      ? h('p', { class: 'none' }, 'No clients match this filter.')
      : cardTable('clients-title', HEADS, shown.map(rowOf)),
    more > 0 && h('p', { class: 'none' }, `${counted(more, 'less active client')} not listed`),
  ];
}

/** @param {OverviewClient} client */
function rowOf({ identity, address, protocol, via, tls, connections, perSecond, heldBack }) {
  return h(
    'tr',
    { key: `${identity} ${address} ${protocol} ${via} ${tls}` },
    h(
      'th',
      { scope: 'row' },
      identity ?? 'anonymous',
      via === 'certificate' && h('small', null, 'by certificate'),
    ),
    cell('Address', address),
    cell('Protocol', protocol === 'binary' ? protocol : protocol.toUpperCase()),
    cell('Encrypted', tls ? 'TLS' : 'no'),
    cell('Connections', count(connections)),
    cell('Requests/s', count(perSecond), heldBack && h('small', null, symbolOf('warning'), 'throttled')),
  );
}
