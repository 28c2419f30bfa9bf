import { h } from './element.js';
import { bytes, count, duration, time } from './format.js';
import { LATEST, MARKS } from './history.js';

/** @import { Figure, History } from './history.js' */

/**
 * @typedef {object} Line
 * @property {Figure} figure
 * @property {string} name
 * @property {boolean} [isPeak] if a few seconds share a point, it shows their maximum and not their average
 */

/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {string} about
 * @property {(value: number) => string} write
 * @property {number} least the smallest scale, so that noise does not look like mountains
 * @property {readonly Line[]} lines the first one is drawn solid, the second dashed
 */

const perSecond = (/** @type {number} */ value) => `${count(value)}/s`;
const percent = (/** @type {number} */ value) => `${count(value * 100)} %`;

/** @type {readonly Chart[]} */
const CHARTS = [
  {
    title: 'Writes',
    about: 'whole cluster',
    write: perSecond,
    least: 10,
    lines: [{ figure: 'writes', name: 'applied' }],
  },
  {
    title: 'Requests',
    about: 'this node',
    write: perSecond,
    least: 10,
    lines: [
      { figure: 'answered', name: 'completed' },
      { figure: 'refused', name: 'rejected', isPeak: true },
    ],
  },
  {
    title: 'Commit latency',
    about: 'on the leader',
    write: duration,
    least: 5,
    lines: [
      { figure: 'commitMs', name: 'median' },
      { figure: 'commitMostMs', name: 'p99', isPeak: true },
    ],
  },
  {
    title: 'Disk sync latency',
    about: 'this node',
    write: duration,
    least: 5,
    lines: [
      { figure: 'syncMs', name: 'median' },
      { figure: 'syncMostMs', name: 'p99', isPeak: true },
    ],
  },
  {
    title: 'Pending requests',
    about: 'this node',
    write: bytes,
    least: 65_536,
    lines: [{ figure: 'waitingBytes', name: 'size', isPeak: true }],
  },
  {
    title: 'Main thread',
    about: 'this node',
    write: percent,
    least: 1,
    lines: [{ figure: 'busy', name: 'utilization' }],
  },
];

/** About one point per pixel of a chart on most screens. */
const POINTS = 300;
const HEIGHT = 64;

/**
 * The last 15 minutes.
 *
 * @param {History} history
 * @param {number} chosen the second whose values are shown as text
 * @param {(second: number) => void} choose
 */
export function chartsView(history, chosen, choose) {
  const isNow = chosen === LATEST;
  const kinds = new Set(history.marks.map(({ kind }) => kind));
  return [
    h(
      'div',
      { class: 'charts' },
      CHARTS.map((chart) => chartView(chart, history, chosen, choose)),
    ),
    h(
      'div',
      { class: 'look-back' },
      h('label', { for: 'moment' }, 'Point in time'),
      h('input', {
        id: 'moment',
        type: 'range',
        min: 0,
        max: LATEST,
        '.value': String(chosen),
        'aria-valuetext': isNow ? 'now' : time(history.timeOf(chosen)),
        oninput: (/** @type {InputEvent} */ event) =>
          choose(Number(/** @type {HTMLInputElement} */ (event.target).value)),
      }),
      h('output', { for: 'moment' }, isNow ? 'now' : time(history.timeOf(chosen))),
    ),
    kinds.size > 0 &&
      h(
        'p',
        { class: 'key' },
        [...MARKS]
          .filter(([kind]) => kinds.has(/** @type {any} */ (kind)))
          .map(([, { letter, text }]) => h('span', null, h('b', null, letter), ` ${text}`)),
      ),
  ];
}

/**
 * @param {Chart} chart
 * @param {History} history
 * @param {number} chosen
 * @param {(second: number) => void} choose
 */
function chartView({ title, about, write, least, lines }, history, chosen, choose) {
  const data = lines.map(({ figure }) => history.of(figure));
  const most = scale(Math.max(least, ...data.flat().map((value) => value ?? 0)), least);
  const isEmpty = data.every((list) => list.every((value) => value === null));
  const point = (/** @type {PointerEvent} */ event) => {
    const { left, width } = /** @type {Element} */ (event.currentTarget).getBoundingClientRect();
    choose(Math.max(0, Math.min(LATEST, Math.round(((event.clientX - left) / width) * LATEST))));
  };
  return h(
    'figure',
    { key: title },
    h(
      'figcaption',
      null,
      h('strong', null, title),
      h('small', null, about),
      !isEmpty && h('small', { class: 'most', 'aria-hidden': 'true' }, write(most)),
    ),
    h(
      'div',
      { class: 'plot', onpointermove: point, onpointerleave: () => choose(LATEST) },
      h(
        'svg',
        { viewBox: `0 0 ${POINTS} ${HEIGHT}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
        lines.map(({ isPeak = false }, i) => {
          const path = pathOf(points(data[i] ?? [], isPeak), most);
          return [
            i === 0 && h('path', { class: 'area', d: closed(path) }),
            h('path', { class: i === 0 ? 'line' : 'line second', d: path.join('') }),
          ];
        }),
      ),
      marksOf(history).map(({ place, letters, text }) =>
        h('span', { class: 'mark', title: text, style: { left: `${100 * place}%` } }, letters),
      ),
      chosen !== LATEST && h('span', { class: 'cursor', style: { left: `${(100 * chosen) / LATEST}%` } }),
    ),
    h(
      'dl',
      null,
      lines.map(({ name }, i) => {
        const value = data[i]?.[chosen] ?? null;
        return h(
          'div',
          { class: i === 0 ? 'first' : 'second' },
          h('dt', null, name),
          h('dd', null, value === null ? '–' : write(value)),
        );
      }),
    ),
  );
}

/** Marks that are closer than this would overlap. */
const NEAR = 0.07;

/**
 * Returns the positions of the marks. Those that are close to each other are combined.
 *
 * @param {History} history
 */
function marksOf(history) {
  /** @type {{ place: number, letters: string, text: string }[]} */
  const marks = [];
  for (const { time: at, kind, text } of history.marks) {
    const [place, letter, line] = [history.place(at), MARKS.get(kind)?.letter ?? '', `${time(at)} ${text}`];
    const last = marks.at(-1);
    if (last === undefined || place - last.place > NEAR) marks.push({ place, letters: letter, text: line });
    else {
      if (!last.letters.includes(letter)) last.letters += letter;
      last.text += `\n${line}`;
    }
  }
  return marks;
}

/**
 * The next larger of 1, 2, 5, 10, 20, …, in units of `least`.
 *
 * @param {number} value
 * @param {number} least
 */
function scale(value, least) {
  const ratio = value / least;
  const power = 10 ** Math.floor(Math.log10(ratio));
  const step = [1, 2, 5, 10].find((each) => each * power >= ratio * 0.999) ?? 10;
  return step * power * least;
}

/**
 * Reduces a list to `POINTS` values.
 *
 * @param {readonly (number | null)[]} list
 * @param {boolean} isPeak
 */
function points(list, isPeak) {
  const size = list.length / POINTS;
  return Array.from({ length: POINTS }, (_, i) => {
    const known = list.slice(i * size, (i + 1) * size).filter((value) => value !== null);
    if (known.length === 0) return null;
    return isPeak ? Math.max(...known) : known.reduce((sum, value) => sum + value, 0) / known.length;
  });
}

/**
 * The steps of a path, one for each point; gaps begin a new line.
 *
 * @param {readonly (number | null)[]} values
 * @param {number} most
 */
function pathOf(values, most) {
  return values.map((value, i) => {
    if (value === null) return '';
    const letter = (values[i - 1] ?? null) === null ? 'M' : 'L';
    return `${letter}${i + 0.5} ${(HEIGHT - (value / most) * (HEIGHT - 2) - 1).toFixed(1)}`;
  });
}

/** @param {readonly string[]} path */
function closed(path) {
  let area = '';
  for (const [i, step] of path.entries()) {
    if (step === '') continue;
    const x = i + 0.5;
    area += step.startsWith('M') ? `M${x} ${HEIGHT}L${step.slice(1)}` : step;
    if ((path[i + 1] ?? '') === '') area += `L${x} ${HEIGHT}Z`;
  }
  return area;
}
