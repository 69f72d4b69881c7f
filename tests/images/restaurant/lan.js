// The restaurant's LAN: three tills on kept-alive connections, three screens and a printer. It prints a line of JSON
// for each outcome. An order's number is the time of its beginning, in milliseconds. It ends with its input.
// Usage: node lan.js ADDRESS
import { once } from 'node:events';
import http from 'node:http';
import { text } from 'node:stream/consumers';
import { setInterval as every } from 'node:timers/promises';
import mqtt from 'mqtt';
import WebSocket from 'ws';

const host = process.argv[2];
process.stdin.on('end', () => process.exit()).resume();

/** @type {(client: string, number: number, error?: string) => void} */
const note = (client, number, error) => console.log(JSON.stringify({ client, number, ended: Date.now(), error }));

/** @type {(kind: string, number: number) => Promise<void>} */
async function order(kind, number) {
  const request = http.request({ host, method: 'POST', path: `/orders/${kind}/${number}`, signal: AbortSignal.timeout(2000) });
  request.on('error', () => {}); // one that comes after the header also ends the body
  const [response] = await once(request.end(), 'response');
  const body = await text(response);
  if (response.statusCode !== 200) throw new Error(`${response.statusCode}: ${body.slice(0, 160)}`);
}

/**
 * Orders four times a second, without waiting for the order before.
 * @param {string} kind
 */
async function till(kind) {
  for await (const _ of every(250)) {
    const number = Date.now();
    order(kind, number).then(() => note(kind, number), (error) => note(kind, number, error.message));
  }
}

/**
 * Connects again a second after a close. It has no heartbeat.
 * @param {string} name
 * @returns {Promise<unknown>} settles when the first attempt has ended
 */
function screen(name) {
  const socket = new WebSocket(`ws://${host}/orders/screen`);
  socket.on('message', (n) => note(name, Number(n))).on('close', () => setTimeout(screen, 1000, name));
  return new Promise((resolve) => socket.on('open', resolve).on('error', resolve));
}

// The ingress takes its backends in turn, so each server's order API gets a screen.
for (const n of [1, 2, 3]) await screen(`screen ${n}`);
mqtt.connect(`mqtt://${host}`).on('error', () => {}).on('message', (_, n) => note('printer', Number(n))).subscribe('tickets');
await Promise.all(['database', 'cache', 'broker'].map(till));
