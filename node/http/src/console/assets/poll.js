// Keeps the response of one route fresh. A route without a leading slash is under /ui/api/.

import {json} from './api.js'
import {redraw} from './dom.js'

/** After a slow response, the pause is this many times as long as the response took. */
const REST_FACTOR = 2
const PAUSE_MAX_MS = 20000

export class Poll {
	data = null
	error = null
	/** When `data` arrived. */
	time = null
	#options
	#timer
	#abort

	/** `isSteady` keeps the pause at `everyMs` also after a slow response. */
	constructor(route, options) {
		this.#options = {route, everyMs: 2000, ...options}
	}

	ask(signal) {
		const {route, query, timeoutMs} = this.#options
		return json(route[0] === '/' ? route : `/ui/api/${route}`, query?.(), {signal, timeoutMs})
	}

	/** Asks now, and from then on periodically. A hidden tab asks for nothing. */
	async start() {
		this.stop()
		const {received, everyMs, isSteady} = this.#options
		const {signal} = (this.#abort = new AbortController())
		const began = Date.now()
		if (!document.hidden) {
			try {
				const data = await this.ask(signal)
				if (signal.aborted) return
				Object.assign(this, {data, error: null, time: Date.now()})
				// The brokers read their offsets early, even if the response then waits for one that is down.
				received?.(data, began)
			} catch (error) {
				if (signal.aborted) return
				this.error = error
				if ([401, 403, 404].includes(error.status)) this.data = null
			}
			redraw()
		}
		const rest = isSteady ? 0 : Math.min(PAUSE_MAX_MS, REST_FACTOR * (Date.now() - began))
		this.#timer = setTimeout(() => this.start(), Math.max(everyMs, rest))
	}

	/** Asks once the viewer has stopped typing. */
	soon() {
		this.stop()
		this.#timer = setTimeout(() => this.start(), 200)
	}

	stop() {
		clearTimeout(this.#timer)
		this.#abort?.abort()
	}
}
