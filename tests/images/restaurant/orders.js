// The restaurant's order API. Every client library has its defaults, and nothing here sets a timeout.
//
//   POST /orders/database/N  records sale N through a pool of connections
//   POST /orders/cache/N     writes N to Redis
//   POST /orders/broker/N    publishes ticket N, and answers when a subscriber that only waits has got it
//   GET  /orders/hung        counts the calls of a library that have waited for over 2 s
//   GET  /orders/screen      a WebSocket that gets each ticket
import { EventEmitter, once } from 'node:events';
import http from 'node:http';
import { Redis } from 'ioredis';
import mqtt from 'mqtt';
import pg from 'pg';
import { WebSocketServer } from 'ws';

/** @type {(who: string) => (error: Error) => void} */
const logAs = (who) => (error) => console.log(who, error.message);

const pool = new pg.Pool({ host: 'db', user: 'postgres' }).on('error', logAs('pool'));
const cache = new Redis({ host: 'cache' }).on('error', logAs('cache'));
const publisher = mqtt.connect('mqtt://broker').on('error', logAs('publisher'));
const subscriber = mqtt.connect('mqtt://broker').on('error', logAs('subscriber')).subscribe('tickets');
const tickets = new EventEmitter();

/** @type {Set<{began: number}>} */
const calls = new Set();

/** @param {Promise<unknown>} result of a library's call */
async function tracked(result) {
  const call = { began: performance.now() };
  calls.add(call);
  await result.finally(() => calls.delete(call));
}

/** @type {Record<string, (n: string, abandoned: AbortSignal) => Promise<unknown>>} */
const orders = {
  database: (n) => tracked(pool.query('insert into sales values ($1) on conflict do nothing', [n])),
  cache: (n) => tracked(cache.set('order', n)),
  broker: (n, signal) => Promise.all([once(tickets, `ticket ${n}`, { signal }), tracked(publisher.publishAsync('tickets', n, { qos: 1 }))]),
};

const server = http.createServer(async (request, response) => {
  const [, , route, n] = String(request.url).split('/');
  if (route === 'hung') {
    response.end(String([...calls].filter((call) => performance.now() - call.began > 2000).length));
    return;
  }
  const abandoned = new AbortController();
  response.on('close', () => abandoned.abort());
  try {
    await orders[route](n, abandoned.signal);
    response.end();
  } catch (error) {
    response.writeHead(500).end(String(error));
  }
}).listen(8080);

const screens = new WebSocketServer({ server }).on('connection', (screen) => screen.on('error', logAs('screen')));
subscriber.on('message', (_, n) => {
  tickets.emit(`ticket ${n}`);
  for (const screen of screens.clients) screen.send(String(n));
});
process.on('SIGTERM', () => process.exit());
