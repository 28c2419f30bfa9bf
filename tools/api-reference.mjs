// Writes docs/api from the docstrings of the entry points, with TypeDoc. With --check, fails if docs/api is out of date.
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { Application, Comment, CommentTag, Converter, ReflectionKind } from 'typedoc';
import { ADVANCED_MEMBERS, RECOMMENDED } from './api-tiers.mjs';

const at = (name) => fileURLToPath(new URL(`../${name}`, import.meta.url));
const TIERS = { recommended: 'Recommended', advanced: 'Advanced' };
const KINDS = ['classes', 'functions and constants', 'types'];
const GROUPS = Object.values(TIERS).flatMap((tier) => KINDS.map((kind) => `${tier}: ${kind}`));

/** The name of each entry point, by its source. A name that several export is described in the first. */
const entryPoints = new Map(
  Object.entries(JSON.parse(readFileSync(at('package.json'), 'utf8')).exports)
    .filter(([, target]) => typeof target !== 'string')
    .map(([name, target]) => [
      path.resolve(at(target.types.replace('./dist/', '').replace(/\.d\.ts$/, '.ts'))),
      `cordwood${name.slice(1)}`,
    ]),
);

function tierOf(exported) {
  const { name } = exported.parent;
  return RECOMMENDED.includes(exported.name) && name !== 'cordwood/engine'
    ? TIERS.recommended
    : TIERS.advanced;
}

function kindOf(exported) {
  if (exported.kindOf(ReflectionKind.Class)) return KINDS[0];
  return exported.kindOf(ReflectionKind.Function | ReflectionKind.Variable) ? KINDS[1] : KINDS[2];
}

/** Puts the tier before the docstring; of a function, before that of its first signature. */
function label(reflection, tier) {
  const described = reflection.signatures?.[0] ?? reflection;
  described.comment ??= new Comment();
  described.comment.summary.unshift({ kind: 'text', text: `*${tier}.* ` });
}

function markTiers(project) {
  const all = [];
  for (const module of project.children) {
    module.name = entryPoints.get(path.resolve(project.getSymbolIdFromReflection(module).fileName));
    for (const exported of module.children) {
      // A second entry point only repeats the name. An alias stays.
      if (exported.isReference() && exported.tryGetTargetReflection()?.name === exported.name) continue;
      all.push(exported);
    }
    for (const repeated of module.children.filter((one) => !all.includes(one)))
      project.removeReflection(repeated);
  }
  for (const exported of all) {
    const tier = tierOf(exported);
    label(exported, tier);
    exported.comment ??= new Comment();
    exported.comment.blockTags.push(
      new CommentTag('@group', [{ kind: 'text', text: `${tier}: ${kindOf(exported)}` }]),
    );
  }
  const missing = RECOMMENDED.filter((name) => !all.some((one) => one.name === name));
  for (const [owner, names] of Object.entries(ADVANCED_MEMBERS))
    for (const name of names.split(' ')) {
      const members = all.flatMap((one) => (one.name === owner && one.getChildByName([name])) || []);
      if (members.length === 0) missing.push(`${owner}.${name}`);
      for (const member of members) label(member.getSignature ?? member, TIERS.advanced);
    }
  if (missing.length > 0)
    throw new Error(`tools/api-tiers.mjs lists what is not exported: ${missing.join(', ')}`);
}

/**
 * Returns the only page of the reference that the package has. The others would add a megabyte to every install, and
 * repeat its type declarations. So the manual links to the folder, which is valid in the repository and in the package.
 */
function declarationsIndex(project) {
  const sections = project.children.map(({ name, children = [] }) => {
    const items = children.map((exported) => {
      const target = exported.isReference() ? exported.getTargetReflectionDeep() : exported;
      const source = path.relative(at(''), project.getSymbolIdFromReflection(target).fileName);
      const file = source.replaceAll(path.sep, '/').replace(/\.ts$/, '.d.ts');
      return `- [${exported.name}](../../dist/${file})\n`;
    });
    return `## ${name}\n\n${items.toSorted().join('')}`;
  });
  return `# API reference in the installed package

Each name leads to its type declaration, which documents its methods and options. The links also work in a clone that has
been built. A name that several entry points export is listed under the first.

${sections.join('\n')}`;
}

async function generate(out) {
  const app = await Application.bootstrapWithPlugins({
    name: 'API reference',
    entryPoints: [...entryPoints.keys()].map((file) => file.replaceAll('\\', '/')),
    tsconfig: at('tsconfig.build.json'),
    plugin: ['typedoc-plugin-markdown'],
    out,
    readme: at('tools/api-introduction.md'),
    mergeReadme: true,
    logLevel: 'Warn',
    // The build checks the types, and test/package-types that all which they name is exported.
    skipErrorChecking: true,
    validation: { notExported: false },
    // Line numbers would change the reference with every edit.
    disableSources: true,
    excludeInternal: true,
    excludeProtected: true,
    excludeExternals: true,
    sortEntryPoints: false,
    sort: ['alphabetical'],
    groupOrder: [...GROUPS, 'Constructors', 'Properties', 'Accessors', 'Methods', '*'],
    router: 'member',
    hidePageHeader: true,
    useCodeBlocks: true,
    indexFormat: 'list',
    parametersFormat: 'table',
    interfacePropertiesFormat: 'table',
    classPropertiesFormat: 'table',
    typeAliasPropertiesFormat: 'table',
    typeDeclarationFormat: 'table',
    propertyMembersFormat: 'table',
    tableColumnSettings: { hideInherited: true, hideModifiers: true, hideOverrides: true, hideSources: true },
  });
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => markTiers(project));
  const project = await app.convert();
  if (project !== undefined) {
    // Where a member comes from is no concern of its caller.
    for (const member of project.getReflectionsByKind(
      ReflectionKind.SomeMember | ReflectionKind.SomeSignature,
    ))
      member.inheritedFrom = member.overwrites = member.implementationOf = undefined;
    app.validate(project);
    await app.generateOutputs(project);
    writeFileSync(path.join(out, 'declarations.md'), declarationsIndex(project));
  }
  if (project === undefined || app.logger.hasErrors() || app.logger.hasWarnings())
    throw new Error('TypeDoc found faults in the docstrings: see above');
}

/** Docstrings name pages of the manual by their paths, which editors show as text. Here they become links. */
function linkManual(directory) {
  for (const [name, text] of pagesIn(directory)) {
    const up = '../'.repeat(name.split(path.sep).length);
    const linked = text.replace(
      /(?<![\w`/[]|\]\()docs\/([\w/-]+\.md)/g,
      (whole, page) => `[${whole}](${up}${page})`,
    );
    writeFileSync(path.join(directory, name), linked);
  }
}

function pagesIn(directory) {
  const names = existsSync(directory) ? readdirSync(directory, { recursive: true }) : [];
  return new Map(
    names
      .filter((name) => name.endsWith('.md'))
      .map((name) => [name, readFileSync(path.join(directory, name), 'utf8')]),
  );
}

const fresh = mkdtempSync(path.join(tmpdir(), 'cordwood-api-'));
try {
  await generate(fresh);
  linkManual(fresh);
  if (process.argv.includes('--check')) {
    const [before, now] = [at('docs/api'), fresh].map(pagesIn);
    const stale = [...new Set([...before.keys(), ...now.keys()])].filter(
      (page) => before.get(page) !== now.get(page),
    );
    if (stale.length > 0) {
      console.error(`docs/api is out of date; \`npm run docs:api\` rewrites it:\n  ${stale.join('\n  ')}`);
      process.exitCode = 1;
    }
  } else {
    rmSync(at('docs/api'), { recursive: true, force: true });
    cpSync(fresh, at('docs/api'), { recursive: true });
  }
} finally {
  rmSync(fresh, { recursive: true, force: true });
}
