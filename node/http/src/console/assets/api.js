// Calls the broker. A password stays in this module's memory, and leaves it only as the header Authorization. The tab's
// storage has only the broker's token for the login, which takes its place after a reload.

import { redraw } from './dom.js';

/** This exceeds the time for which the broker retries a produce. */
const TIMEOUT_MS = 40000;

/** Reads or writes the token. A browser that blocks storage loses the login at a reload. */
function stored(...token) {
  try {
    if (token.length) sessionStorage.setItem('token', token[0]);
    return sessionStorage.getItem('token');
  } catch {
    return null;
  }
}

const tokenLogin = () => stored() && `Console ${stored()}`;
let authorization = tokenLogin() || null;

/** `refusal` is the broker's message while it wants a login. */
export const session = { refusal: null, hasLogin: authorization != null };

/** Parses JSON. A field's integer of 16 digits or more becomes a string, so that no offset is rounded. */
export const parseExactly = (text) => JSON.parse(text.replace(/([{,]"\w+":)(-?\d{16,})/g, '$1"$2"'));

export const isDenied = (error) => error?.error_code === 40301;

/** Returns the response, or throws an object like the API's errors. */
export async function request(path, query = {}, options = {}) {
  const parameters = new URLSearchParams(Object.entries(query).filter(([, value]) => value != null));
  const headers = { ...(authorization && { Authorization: authorization }), ...options.headers };
  let response;
  try {
    response = await fetch(`${path}?${parameters}`, { ...options, headers });
  } catch {
    throw { message: 'the broker that serves this console does not respond', isUnanswered: true };
  }
  if (response.ok) return response;
  const error = { message: `HTTP status ${response.status}`, ...(await response.json().catch(() => null)) };
  if (response.status === 401 && headers.Authorization === (authorization ?? undefined)) {
    session.refusal = error.message;
    stored('');
    redraw();
  }
  throw { ...error, status: response.status };
}

export async function json(path, query, { signal, timeoutMs = TIMEOUT_MS, ...options } = {}) {
  const signals = [signal, AbortSignal.timeout(timeoutMs)].filter(Boolean);
  const response = await request(path, query, { ...options, signal: AbortSignal.any(signals) });
  return parseExactly((await response.text()) || 'null');
}

export const sendJson = (path, body, { method = 'POST', type = 'application/json', signal } = {}) =>
  json(path, {}, { method, signal, headers: { 'Content-Type': type }, body: JSON.stringify(body) });

/** Tries a value of Authorization, and keeps it if the broker accepts it. */
export async function logIn(value) {
  stored((await json('/ui/api/token', {}, { method: 'POST', headers: { Authorization: value } })).token);
  authorization = value;
  Object.assign(session, { refusal: null, hasLogin: true });
}

export async function logOut() {
  const headers = { Authorization: tokenLogin() };
  stored('');
  if (headers.Authorization)
    await json('/ui/api/token', {}, { method: 'DELETE', headers, timeoutMs: 2000 }).catch(() => {});
  location.reload();
}

export const topicPath = (name) => `/topics/${encodeURIComponent(name)}`;
