// Calls the broker. A password is sent once, for a token. The tab's storage keeps that token across a reload.

import {encode} from './bytes.js'
import {redraw} from './dom.js'

/** This exceeds the time for which the broker retries a produce. */
const TIMEOUT_MS = 40000

/** Replaces an item, and returns its former value. A browser that blocks storage loses the login at a reload. */
function store(key, value) {
	try {
		const former = sessionStorage.getItem(key)
		if (value) sessionStorage.setItem(key, value)
		else sessionStorage.removeItem(key)
		return former
	} catch {
		return null
	}
}

let authorization = null

function setToken(token) {
	store('token', token)
	authorization = token ? `Console ${token}` : null
}

// A restored tab gets its storage back too. Only in a reload does the former page end after this one has begun to load.
addEventListener('pagehide', () => store('left', Date.now()))
setToken(store('left') > Date.now() - performance.now() - 1000 && store('token'))

/** `refusal` is the broker's message while it wants a login. */
export const session = {refusal: null, hasLogin: authorization != null}

/** Parses JSON. A field's integer of 16 digits or more becomes a string, so that no offset is rounded. */
export const parseExactly = text => JSON.parse(text.replace(/([{,]"\w+":)(-?\d{16,})/g, '$1"$2"'))

export const OUTDATED = 40904
export const isDenied = error => error?.error_code === 40301

/** Returns the response, or throws an object like the API's errors. */
export async function request(path, query = {}, options = {}) {
	const parameters = new URLSearchParams(Object.entries(query).filter(([, value]) => value != null))
	const headers = {...(authorization && {Authorization: authorization}), ...options.headers}
	// The console shows local times, so a filter must not take a time without a zone for UTC.
	headers['Seedlog-UTC-Offset'] = -new Date().getTimezoneOffset()
	let response
	try {
		response = await fetch(`${path}?${parameters}`, {...options, headers})
	} catch {
		throw {message: 'the broker that serves this console does not respond', isUnanswered: true}
	}
	if (response.ok) return response
	const error = {message: `HTTP status ${response.status}`, ...(await response.json().catch(() => null))}
	// The viewer has never seen the request's JSON.
	error.message = error.message.replace(/ at line \d+ column \d+$/, '')
	if (response.status === 401 && headers.Authorization === (authorization ?? undefined)) {
		// The first refusal stops all polls, so a later one may lack its message.
		session.refusal ??= error.message
		store('token')
		redraw()
	}
	throw {...error, status: response.status}
}

export async function json(path, query, {signal, timeoutMs = TIMEOUT_MS, ...options} = {}) {
	const signals = [signal, AbortSignal.timeout(timeoutMs)].filter(Boolean)
	const response = await request(path, query, {...options, signal: AbortSignal.any(signals)})
	return parseExactly((await response.text()) || 'null')
}

export const sendJson = (path, body, {method = 'POST', type = 'application/json', signal} = {}) =>
	json(path, {}, {method, signal, headers: {'Content-Type': type}, body: JSON.stringify(body)})

/** Tries a value of Authorization, and keeps the token that the broker gives for it. */
export async function logIn(value) {
	setToken((await json('/ui/api/token', {}, {method: 'POST', headers: {Authorization: value}})).token)
	Object.assign(session, {refusal: null, hasLogin: true})
}

export const basic = (user, password) => `Basic ${encode(`${user}:${password}`).toBase64()}`

export async function logOut() {
	store('token')
	await json('/ui/api/token', {}, {method: 'DELETE', timeoutMs: 2000}).catch(() => {})
	location.reload()
}

export const topicPath = name => `/topics/${encodeURIComponent(name)}`
