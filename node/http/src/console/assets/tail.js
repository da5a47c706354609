// The tab that follows a topic. It reads server-sent events through fetch(), because EventSource cannot log in.

import {parseExactly, request, session, topicPath} from './api.js'
import {act, h, redraw} from './dom.js'
import {cluster} from './health.js'
import {controls, decodeRecord, fitting, formOf, goTo, heldNotice, readOptions, recordList} from './record-list.js'
import {distance, plural, ranges, whole} from './text.js'
import {badge, button, empty, failure, muted, notice} from './widgets.js'

/** The API's tail follows at most this many partitions. */
const PARTITIONS_MAX = 64
const KEPT_MAX = 100
const RETRY_MS = 1000
/** A live stream has a chunk every 15 s. */
const SILENCE_MS = 45000
const CLOCK_SKEW_MS = 60000
const RETRIABLE = [429, 50003]
/** A busy topic is drawn no more often than this. */
const DRAW_MS = 200
const STATES = {connecting: ['warn', 'Connecting'], live: ['good', 'Live'], paused: ['plain', 'Paused'], failed: ['bad', 'Stopped']}

/** Yields the events of each chunk, as objects with the fields `event`, `data` and `id`. */
async function* events(response) {
	const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
	const fields = block => Object.fromEntries(block.split('\n').map(it => [it.split(':', 1)[0], it.slice(it.indexOf(':') + 2)]))
	let rest = ''
	for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
		const blocks = (rest + chunk.value).split('\n\n')
		rest = blocks.pop()
		yield blocks.map(fields)
	}
}

/** A stream that resumes may repeat its last events. After a truncation, new records take the offsets of lost ones. */
function noteGap(tail, {partition, from, to}) {
	const next = tail.next[partition] ?? from
	if (distance(from, to) < 0) {
		tail.records = tail.records.filter(it => it.partition !== partition || distance(it.offset, to) > 0)
		tail.truncated.add(partition)
	} else if (distance(next, to) > 0) {
		tail.missed += Math.min(distance(next, to), distance(from, to))
		tail.trimmed.add(partition)
	} else return
	tail.next[partition] = to
}

/**
 * A backlog arrives one partition after the other, so the list is sorted by time. Whatever its timestamp, a record is
 * newer than those before it in its partition, and than those before the stream's last pause.
 */
function add(tail, record) {
	const {partition, offset, timestamp} = record
	if (distance(tail.next[partition] ?? 0, offset) < 0) return
	tail.next[partition] = BigInt(offset) + 1n
	tail.count++
	const time = Math.min(timestamp, Date.now() + CLOCK_SKEW_MS)
	tail.ranks[partition] = Math.max(time, tail.ranks[partition] ?? 0, tail.leastRank)
	tail.records.unshift({...decodeRecord(record), rank: tail.ranks[partition]})
}

let timer = null

function drawSoon() {
	timer ??= setTimeout(() => {
		timer = null
		redraw()
	}, DRAW_MS)
}

function take(it, {event, data, id}) {
	if (event === 'failure') throw {...JSON.parse(data), isFinal: !RETRIABLE.includes(JSON.parse(data).error_code)}
	if (data) (event === 'gap' ? noteGap : add)(it, parseExactly(data))
	if (id) Object.assign(it, {lastId: id, isConcealed: false, state: 'live', error: null})
}

async function follow(it) {
	const {signal} = (it.abort = new AbortController())
	while (!signal.aborted) {
		it.state = 'connecting'
		const silence = new AbortController()
		let heardAt = Date.now()
		const watch = setInterval(() => Date.now() - heardAt > SILENCE_MS && silence.abort(), RETRY_MS)
		try {
			const headers = it.lastId ? {'Last-Event-ID': it.lastId} : {}
			const options = {headers, signal: AbortSignal.any([signal, silence.signal])}
			for await (const some of events(await request(`${topicPath(it.topic)}/events`, it.parameters, options))) {
				if (Date.now() - heardAt > RETRY_MS) it.leastRank = it.records[0]?.rank ?? 0
				heardAt = Date.now()
				try {
					some.forEach(event => take(it, event))
				} finally {
					it.records = fitting(
						it.records.sort((a, b) => b.rank - a.rank),
						KEPT_MAX,
					)
				}
				drawSoon()
			}
		} catch (error) {
			if (signal.aborted) return
			it.error = error instanceof Error ? {message: 'the connection has broken'} : error
			if (error.isFinal || (error.status < 500 && error.status !== 429)) it.abort.abort()
		} finally {
			clearInterval(watch)
		}
		it.state = signal.aborted ? 'failed' : 'connecting'
		redraw()
		await new Promise(resolve => setTimeout(resolve, RETRY_MS))
	}
}

/** The tail that the login form has interrupted. Its records stay concealed until the new user may read the topic. */
let interrupted = null

export function tailTab(topic, display, partitionCount) {
	const form = {}
	let tail = null

	function open(query = tail.query) {
		close()
		Object.assign(form, formOf(query))
		const isCut = !form.partition && partitionCount() > PARTITIONS_MAX
		const partitions = isCut ? [...Array(PARTITIONS_MAX).keys()].join() : form.partition || null
		const parameters = {...readOptions(query), partitions}
		const id = JSON.stringify([topic, parameters])
		const counts = {count: 0, missed: 0, leastRank: 0, trimmed: new Set(), truncated: new Set()}
		tail = interrupted?.id === id ? interrupted : {id, topic, query, parameters, isCut, records: [], next: {}, ranks: {}, ...counts}
		interrupted = null
		follow(tail)
	}

	function close() {
		if (!tail) return
		tail.abort.abort()
		tail.state = 'paused'
		if (session.refusal) interrupted = Object.assign(tail, {isConcealed: true})
	}

	function results(isHeld) {
		const {records, error, query, count} = tail
		const left = count - records.length
		const status = left > 0 && muted(`The newest ${whole(records.length)}. The tab Records has the other ${whole(left)}.`)
		if (records.length && !tail.isConcealed) return [error && notice('warn', error.message), recordList(records, display, status)]
		if (error) return failure(error)
		const title = query.has('filter') ? 'No new record matches the filter yet' : 'Waiting for records'
		return empty(isHeld ? 'Waiting for the transaction to end' : title)
	}

	function view({partitions}) {
		const {state, count, query, parameters} = tail
		const toggle = {paused: ['Resume', () => follow(tail)], failed: ['Start again', () => open()]}[state]
		const held = heldNotice(query, partitions)
		const offline = partitions.filter(it => it.leader == null && parameters.partitions?.split(',').includes(`${it.index}`) !== false)
		const warning = (text, [...indexes]) =>
			indexes.length > 0 && notice('warn', `${text}: ${topic}/${ranges(indexes.sort((a, b) => a - b))}`)
		return h(
			'section.card',
			h(
				'form.controls',
				{onsubmit: act(() => goTo({name: topic, tab: 'tail', ...form}, open))},
				controls(form, partitions.length, partitions.length > PARTITIONS_MAX ? `0–${PARTITIONS_MAX - 1}` : 'All'),
				h('button.primary', 'Apply'),
				button(...(toggle ?? ['Pause', close])),
				h(
					'span.tools',
					muted(`${plural(count, 'record')} received`),
					badge(...STATES[state === 'live' && cluster.error ? 'connecting' : state]),
				),
			),
			tail.isCut && notice('plain', `The tail follows only the first ${PARTITIONS_MAX} partitions. Enter another to follow it.`),
			held,
			warning(
				'The tail waits for a leader',
				offline.map(it => it.index),
			),
			warning(`The tail has missed ${plural(tail.missed, 'offset')}, which retention or a trim has deleted`, tail.trimmed),
			warning('The newest records were lost, and others take their offsets', tail.truncated),
			results(held),
		)
	}
	return {open, close, view}
}
