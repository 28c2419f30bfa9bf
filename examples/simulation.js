// Your own machine in the simulator: whole clusters in this process, with every kind of fault, in virtual time.
import assert from 'node:assert';
import { CommandError, defineMachine } from 'cordwood';
import { faultErrors, simulate } from 'cordwood/testing';

/** Accounts with 100 each. Money is moved, but never created. */
const bank = () =>
  defineMachine({
    name: 'bank',
    version: 1,
    initial: () => ({ accounts: [100, 100, 100] }),
    apply({ accounts }, { from, to, amount }) {
      if (!(accounts[from] >= amount)) throw new CommandError('not enough');
      accounts[from] -= amount;
      return (accounts[to] += amount);
    },
    query: ({ accounts }) => accounts,
  });

const { seeds, simulatedMs, faults } = await simulate({
  machine: bank,
  seeds: 5,
  expectedErrors: [...faultErrors, 'BAD_COMMAND'],
  step: ({ client, rng }) => {
    const any = () => Math.floor(rng.next() * 3);
    return client.send({ from: any(), to: any(), amount: Math.floor(rng.next() * 50) });
  },
  invariant: ({ ask }) =>
    assert.equal(
      ask('all').reduce((sum, balance) => sum + balance),
      300,
    ),
});
console.log(`${seeds} runs without a fault in the bank`); // 5 runs without a fault in the bank
console.log(simulatedMs > 10_000, faults.get('power loss') > 0); // true true
