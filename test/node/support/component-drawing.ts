import { type ComponentGraph, cyclesOf, reachableFrom } from './component-graph.ts';

interface Group {
  readonly name: string;
  /** The text in its box: names of components, and brackets. */
  content: string;
  /** The text after its arrow. */
  arrow: string;
}

const wordsOf = (text: string): string[] => text.match(/\w+/g) ?? [];

/** Returns the groups in the first drawing under "The driver", from top to bottom. */
function groupsIn(design: string): Group[] {
  const drawing = /^## The driver$.*?^```text$(.*?)^```/ms.exec(design)![1]!;
  const groups: Group[] = [];
  for (const line of drawing.split(/\r?\n/)) {
    const name = /^[┌├]─ (\w+)/.exec(line)?.[1];
    const [, content, arrow = ''] = /^│(.*)(?:│|├─▶ (.*))$/.exec(line) ?? [];
    if (name !== undefined) groups.push({ name, content: '', arrow: '' });
    else if (content !== undefined) {
      groups.at(-1)!.content += content;
      groups.at(-1)!.arrow += arrow;
    }
  }
  return groups;
}

/** Returns what must be changed in the design page's drawing of the components, so that it matches `graph`. */
export function correctionsOf(design: string, graph: ComponentGraph): string[] {
  const groups = groupsIn(design);
  const drawn = groups.flatMap(({ content }) => wordsOf(content));
  const rankOf = (name: string): number => groups.findIndex(({ content }) => wordsOf(content).includes(name));
  const groupOf = (name: string): string => groups[rankOf(name)]!.name;
  const usedBy = (name: string): string[] => [
    ...new Set(graph.get(name)!.dependencies.map((used) => used.name)),
  ];

  const ofNames = [
    ...drawn.filter((name) => !graph.has(name)).map((name) => `remove ${name}, which is no field of Driver`),
    ...drawn.filter((name, i) => drawn.indexOf(name) < i).map((name) => `${name} is in the drawing twice`),
    ...[...graph.keys()]
      .filter((name) => !drawn.includes(name))
      .map((name) => {
        const ranks = usedBy(name).map(rankOf);
        const lowest = groups[Math.min(groups.length - 1, ...ranks.filter((rank) => rank >= 0))]!;
        return `add ${name} to the drawing, in the group "${lowest.name}" or a higher one`;
      }),
  ];
  if (ofNames.length > 0) return ofNames;

  const ofOrder = drawn.flatMap((name) =>
    usedBy(name)
      .filter((used) => rankOf(used) < rankOf(name))
      .map(
        (used) =>
          `${name} in "${groupOf(name)}" uses ${used} in the higher group "${groupOf(used)}": ` +
          'use a hold or a hook instead, or move one of them to another group',
      ),
  );
  if (ofOrder.length > 0) return ofOrder;

  const cycles = cyclesOf(graph).map((cycle) => cycle.join(' '));
  const bracketed = groups
    .flatMap(({ content }) => content.match(/\[.*?\]/g) ?? [])
    .map((text) => wordsOf(text).sort().join(' '));
  const groupsUsedBy = (group: string): string[] =>
    drawn
      .filter((name) => groupOf(name) === group)
      .flatMap(usedBy)
      .map(groupOf)
      .filter((used) => used !== group);
  return [
    ...bracketed
      .filter((names) => !cycles.includes(names))
      .map((names) => `remove the brackets around ${names}, which are not a whole cycle`),
    ...cycles
      .filter((names) => !bracketed.includes(names))
      .map((names) => `put brackets around ${names}, which depend on each other`),
    ...groups.flatMap(({ name, arrow }) => {
      const direct = groupsUsedBy(name);
      const indirect = reachableFrom(direct.flatMap(groupsUsedBy), groupsUsedBy);
      const targets = groups
        .map((group) => group.name)
        .filter((one) => direct.includes(one) && !indirect.has(one));
      if (arrow === targets.join(', ')) return [];
      return targets.length === 0
        ? `remove the arrow of "${name}"`
        : `point the arrow of "${name}" to "${targets.join(', ')}"`;
    }),
  ];
}
