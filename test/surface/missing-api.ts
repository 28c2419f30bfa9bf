import type { Exported, Member, PublishedApi } from './published-api.ts';

/** Types whose values callers make: one more member that they must give breaks their programs. */
export const MADE_BY_CALLERS: RegExp =
  /Options$|Definition$|^(StateMachine|MachinePart|Calendar|DryRun|DataType|Recurrence|RateLimit|SnapshotView|Logger|Runtime|NewMember|Member|MembershipTarget|GivenLimits|SequentialModel|Operation|Requests|Sink|VersionRange)$/;

/** A line for everything of `before` that a program written against it would miss in `now`. */
export function missingApi(before: PublishedApi, now: PublishedApi): string[] {
  const gone: string[] = [];
  for (const [entry, names] of Object.entries(before)) {
    for (const [name, was] of Object.entries(names)) {
      const is = now[entry]?.[name];
      const where = `${entry}: ${name}`;
      if (is === undefined) gone.push(`${where} is gone`);
      else gone.push(...missingExport(was, is, where, MADE_BY_CALLERS.test(name)));
    }
  }
  return gone;
}

function missingExport(was: Exported, is: Exported, where: string, given: boolean): string[] {
  if (was.kind !== is.kind) return [`${where} was a ${was.kind} and is a ${is.kind}`];
  return [
    ...missingMembers(was.members, is.members, where, given),
    ...missingMembers(was.statics, is.statics, where, false),
    ...missingCall(was.call, is.call, where),
    ...(was.values ?? [])
      .filter((value) => !is.values?.includes(value))
      .map((value) => `${where}: '${value}' is gone`),
  ];
}

function missingMembers(
  was: Exported['members'],
  is: Exported['members'],
  where: string,
  given: boolean,
): string[] {
  const gone: string[] = [];
  for (const [name, before] of Object.entries(was ?? {})) {
    const now = is?.[name];
    const at = `${where}.${name}`;
    if (now === undefined) gone.push(`${at} is gone`);
    else gone.push(...missingCall(before, now, at), ...lessCertain(before, now, at, given));
  }
  if (!given) return gone;
  const added = Object.entries(is ?? {}).filter(
    ([name, member]) => was?.[name] === undefined && !isOptional(member),
  );
  return [...gone, ...added.map(([name]) => `${where}.${name} must be given now`)];
}

function lessCertain(was: Member, is: Member, at: string, given: boolean): string[] {
  if (given) return isOptional(was) && !isOptional(is) ? [`${at} could be left out`] : [];
  return !isOptional(was) && isOptional(is) ? [`${at} was always there`] : [];
}

function isOptional(member: Member): boolean {
  return member.startsWith('?');
}

function missingCall(was: Member = '', is: Member = '', where: string): string[] {
  const before = argumentsOf(was);
  const now = argumentsOf(is);
  if (before === undefined) return [];
  if (now === undefined) return [`${where} could be called`];
  if (now.atLeast > before.atLeast)
    return [`${where} asks for ${now.atLeast} arguments in place of ${before.atLeast}`];
  return now.atMost < before.atMost
    ? [`${where} takes ${now.atMost} arguments in place of ${before.atMost}`]
    : [];
}

function argumentsOf(member: Member): { atLeast: number; atMost: number } | undefined {
  const [, atLeast, atMost] = /\((\d+)\.\.(\d+)\)/.exec(member) ?? [];
  return atLeast === undefined ? undefined : { atLeast: Number(atLeast), atMost: Number(atMost) };
}
