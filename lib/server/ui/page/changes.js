import { ask, Refused } from './api.js';
import { openConfirmation } from './confirmation.js';
import { closeDialog, closeView, openDialog, openEnd } from './dialog.js';
import { h } from './element.js';
import { button, buttons, faultView, field, form } from './widgets.js';

/** @import { Overview } from '../../overview/overview.ts' */

/** A new node may have much to fetch before it is a member. */
const CHANGE_MS = 60_000;

/**
 * A change of the members or the leader, from the plan to its end.
 *
 * @typedef {object} Change
 * @property {string} path below `v1/admin/`
 * @property {Readonly<Record<string, unknown>>} body
 * @property {number} id the node whose number must be typed as a confirmation
 * @property {string} action
 * @property {readonly string[]} [plan] the steps, if the node does not return them
 */

/**
 * Shows the possible changes of a node.
 *
 * @param {Overview} overview
 * @param {number | null} id null to add one
 */
export function openChanges(overview, id) {
  const node = overview.nodes.find((each) => each.id === id);
  if (node === undefined) {
    openDialog('Add a node', () => addView(Math.max(0, ...overview.nodes.map((each) => each.id)) + 1));
    return;
  }
  /** @type {(Change | false)[]} */
  const changes = [
    node.voter &&
      node.id !== overview.cluster.leader && {
        path: 'transfer',
        body: { target: node.id },
        id: node.id,
        action: `Make node ${node.id} the leader`,
        plan: [
          overview.cluster.leader === null
            ? `node ${node.id} becomes the leader, if a majority agrees`
            : `node ${overview.cluster.leader} transfers leadership to node ${node.id}`,
          'writes are delayed briefly, but no write is lost',
        ],
      },
    !node.voter && {
      path: 'promote',
      body: { id: node.id },
      id: node.id,
      action: `Promote node ${node.id} to voter`,
    },
    { path: 'remove', body: { id: node.id }, id: node.id, action: `Remove node ${node.id} permanently` },
  ];
  const offered = changes.filter((change) => change !== false);
  openDialog(`Node ${node.id}`, () => [
    h('p', null, 'You can review the plan before any change is made.'),
    h(
      'div',
      { class: 'offers' },
      offered.map((change) => button(`${change.action} …`, () => showPlan(change))),
    ),
    closeView(),
  ]);
}

/** @param {number} next the lowest number that no member has */
function addView(next) {
  const onSubmit = (/** @type {FormData} */ data) => {
    const id = Number(data.get('id'));
    const body = { id, address: data.get('address'), learner: data.has('learner') };
    return showPlan({ path: 'add', body, id, action: `Add node ${id}` });
  };
  const number = { type: 'number', min: 1, max: 1_000_000, '.defaultValue': String(next) };
  return [
    h(
      'p',
      null,
      'First start the new node with ',
      h('code', null, '--join'),
      ' and an empty data directory.',
    ),
    form(
      null,
      onSubmit,
      field('add-id', 'Node ID', { name: 'id', required: true, ...number }),
      field('add-address', 'Peer address', {
        name: 'address',
        required: true,
        placeholder: '10.0.0.4:12379',
      }),
      h(
        'label',
        { class: 'check' },
        h('input', { type: 'checkbox', name: 'learner' }),
        'Learner (replicates all data, but does not vote)',
      ),
      buttons(button('Cancel', closeDialog), h('button', { class: 'main' }, 'Show the plan')),
    ),
  ];
}

/**
 * Gets the plan of the change from the node without making the change.
 *
 * @param {Change} change
 */
async function showPlan(change) {
  openDialog(change.action, () => h('p', { role: 'status' }, 'Preparing the plan …'));
  if (change.plan !== undefined) {
    openPlan(change, change.plan, []);
    return;
  }
  try {
    const { configIndex, changed, plan } = await send(change, { dryRun: true });
    // Even if the members change in the meantime, only this plan can be executed.
    const planned = { ...change, body: { ...change.body, expectedConfigIndex: configIndex } };
    if (changed === false && plan.steps.length === 0) openEnd(change.action, 'There is nothing to do.');
    else openPlan(planned, plan.steps, plan.warnings);
  } catch (error) {
    openFailure(change, error);
  }
}

/**
 * @param {Change} change
 * @param {readonly string[]} steps
 * @param {readonly string[]} warnings
 */
function openPlan(change, steps, warnings) {
  const { action, id } = change;
  const items = steps.map((step) => h('li', null, step));
  const warning = [
    h('ol', { class: 'plan' }, items),
    warnings.map((text) => h('p', { class: 'fault' }, h('strong', null, 'Warning: '), text)),
  ];
  const texts = { expected: String(id), label: `Type the node ID (${id}) to continue`, action };
  openConfirmation({ title: action, warning, ...texts }, () =>
    send(change, {}).then(
      () => openEnd(action, 'Done.'),
      (error) => openFailure(change, error),
    ),
  );
}

/**
 * @param {Change} change
 * @param {object} more
 */
function send({ path, body }, more) {
  return ask(`v1/admin/${path}`, { method: 'POST', body: { ...body, ...more }, timeoutMs: CHANGE_MS });
}

/**
 * @param {Change} change
 * @param {unknown} error
 */
function openFailure({ action }, error) {
  if (!(error instanceof Refused)) throw error;
  const outcome = error.isUnknown
    ? 'The change may still have been applied. Check the list of nodes.'
    : 'Nothing was changed.';
  openDialog(action, () => [
    faultView(error.message),
    h('p', null, outcome, ' ', h('code', null, error.code)),
    closeView(),
  ]);
}
