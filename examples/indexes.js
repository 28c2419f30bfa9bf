// Two indexes that transactions maintain: `byEmail` is unique, and `byTeam` finds the members of a team.
// The separator must not occur in the name of a team. Keys sort as text, so pad numbers with zeros.
import { startTestNode } from 'cordwood/testing';

const { client, close } = await startTestNode();

const saveUser = (id, user) =>
  client.transaction(async (tx) => {
    const [users, byEmail, byTeam] = ['users', 'byEmail', 'byTeam'].map((name) => tx.map(name));
    const [old, owner] = await Promise.all([users.get(id), byEmail.get(user.email)]);
    if (owner !== undefined && owner !== id) throw new Error('This address is taken.');
    if (old !== undefined) {
      byEmail.delete(old.email);
      byTeam.delete(`${old.team}/${id}`);
    }
    users.put(id, user);
    byEmail.put(user.email, id);
    byTeam.put(`${user.team}/${id}`, id);
  });

const membersOf = (team) =>
  client.transaction(async (tx) => {
    const members = [];
    for await (const { value: id } of tx.map('byTeam').list(`${team}/`, { limit: 100 }))
      members.push(await tx.map('users').get(id));
    return members;
  });

await saveUser('17', { email: 'ann@example.org', team: 'red' });
console.log(await membersOf('red')); // [ { email: 'ann@example.org', team: 'red' } ]

// Of three users who claim one address at the same time, one gets it.
const claims = ['1', '2', '3'].map((id) => saveUser(id, { email: 'bob@example.org', team: 'blue' }));
const saved = (await Promise.allSettled(claims)).filter(({ status }) => status === 'fulfilled');
console.log(saved.length); // 1

// A change moves the user in both indexes, and frees the old address.
await saveUser('17', { email: 'ann@example.com', team: 'blue' });
await saveUser('18', { email: 'ann@example.org', team: 'green' });
console.log((await membersOf('red')).length, (await membersOf('blue')).length); // 0 2
console.log(await client.map('byEmail').count()); // 3
await close();
