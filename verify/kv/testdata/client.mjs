// The client of otherlanguages_test.go. Arguments: the library, the port of the server, and ap or cp.
// It checks some replies, and then writes until it is killed. It prints a line for each
// success, and errors on standard error.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';

const [library, port, mode] = process.argv.slice(2);
const require = createRequire(process.cwd() + '/'); // the test installs the libraries there

// Each library gets the same methods: pipeline and transaction take commands and return
// their replies.
async function connect() {
  if (library === 'ioredis') {
    const { Redis } = require('ioredis');
    const client = new Redis(port);
    client.on('error', console.error);
    const replies = (results) => results.map(([error, reply]) => {
      if (error) throw error;
      return reply;
    });
    return {
      client,
      pipeline: async (commands) => replies(await client.pipeline(commands).exec()),
      transaction: async (commands) => replies(await client.multi(commands).exec()),
    };
  }
  const { createClient } = require('redis');
  const client = createClient({ url: `redis://127.0.0.1:${port}` });
  client.on('error', console.error);
  await client.connect();
  const multi = (commands) => commands.reduce((m, command) => m.addCommand(command), client.multi());
  return {
    client,
    pipeline: (commands) => multi(commands).execAsPipeline(),
    transaction: (commands) => multi(commands).exec(),
  };
}

const { client, pipeline, transaction } = await connect();
assert.equal(await client.set('k', 'v'), 'OK');
assert.equal(await client.get('k'), 'v');
assert.equal(await client.get('missing'), null);
assert.deepEqual(await pipeline([['set', 'k', '2'], ['get', 'k']]), ['OK', '2']);
if (mode === 'cp') {
  assert.deepEqual(await transaction([['set', 'k', '3'], ['incr', 'k']]), ['OK', 4]);
} else {
  await assert.rejects(transaction([['set', 'k', '3']]), /needs -mode cp/);
  assert.equal(await client.get('k'), '2');
}

for (;;) {
  try {
    if (mode === 'cp') {
      await transaction([['incr', 'x'], ['incr', 'y']]);
    } else {
      await pipeline([['set', 'x', '1'], ['get', 'x']]);
    }
    console.log('done');
  } catch (error) {
    console.error(error);
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}
