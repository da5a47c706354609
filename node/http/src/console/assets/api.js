// Calls the broker. The login stays in this module's memory, and leaves it only as the header Authorization.

import { redraw } from './dom.js';

/** This exceeds the time for which the broker retries a produce. */
const TIMEOUT_MS = 40000;
let authorization = null;

/** `refusal` is the broker's message while it wants a login. */
export const session = { refusal: null, hasLogin: false };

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
    redraw();
  }
  throw { ...error, status: response.status };
}

export async function json(path, query, { signal, timeoutMs = TIMEOUT_MS, ...options } = {}) {
  const signals = [signal, AbortSignal.timeout(timeoutMs)].filter(Boolean);
  return (await request(path, query, { ...options, signal: AbortSignal.any(signals) })).json();
}

/** Tries a value of Authorization, and keeps it if the broker accepts it. */
export async function logIn(value) {
  await request('/brokers', {}, { headers: { Authorization: value } });
  authorization = value;
  Object.assign(session, { refusal: null, hasLogin: true });
}

export const topicPath = (name) => `/topics/${encodeURIComponent(name)}`;
