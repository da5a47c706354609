// The tab that follows a topic. It reads server-sent events through fetch(), because EventSource cannot log in.

import {parseExactly, request, topicPath} from './api.js'
import {act, h, redraw} from './dom.js'
import {
	decodeRecord,
	filterField,
	fitting,
	formatOf,
	goTo,
	heldNotice,
	isolationField,
	isolationOf,
	partitionField,
	recordList,
	schemaField,
} from './record-list.js'
import {plural, whole} from './text.js'
import {badge, empty, failure, muted, notice} from './widgets.js'

/** The API's tail follows at most this many partitions. */
const PARTITIONS_MAX = 64
const KEPT_MAX = 100
const RETRY_MS = 1000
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

/** After a truncation, new records take the offsets of the lost ones. */
function noteGap(tail, gap) {
	tail.gap = gap
	const to = BigInt(gap.to)
	if (to >= BigInt(gap.from)) return
	tail.offsets[gap.partition] = to - 1n
	tail.records = tail.records.filter(it => it.partition !== gap.partition || BigInt(it.offset) < to)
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
	if (event === 'gap') noteGap(it, parseExactly(data))
	else if (data) {
		const record = parseExactly(data)
		// A stream that resumes may repeat its last records.
		if (BigInt(record.offset) > (it.offsets[record.partition] ?? -1)) {
			it.offsets[record.partition] = BigInt(record.offset)
			it.count++
			it.records = fitting([decodeRecord(record), ...it.records], KEPT_MAX)
		}
	}
	it.lastId = id ?? it.lastId
}

async function follow(it) {
	const {signal} = (it.abort = new AbortController())
	while (!signal.aborted) {
		it.state = 'connecting'
		try {
			const headers = it.lastId ? {'Last-Event-ID': it.lastId} : {}
			const response = await request(
				`${topicPath(it.topic)}/events`,
				{format: formatOf(it.query), partitions: it.indexes, filter: it.query.get('filter'), isolation: isolationOf(it.query)},
				{headers, signal},
			)
			Object.assign(it, {state: 'live', error: null})
			for await (const some of events(response)) {
				some.forEach(event => take(it, event))
				drawSoon()
			}
		} catch (error) {
			if (signal.aborted) return
			it.error = error
			if (error.isFinal || (error.status < 500 && error.status !== 429)) it.abort.abort()
		}
		it.state = signal.aborted ? 'failed' : 'connecting'
		redraw()
		await new Promise(resolve => setTimeout(resolve, RETRY_MS))
	}
}

export function tailTab(topic, display, partitionCount) {
	const form = {}
	let tail = null

	function open(query = tail.query) {
		close()
		Object.assign(form, {partition: query.get('partition') ?? '', filter: query.get('filter') ?? ''})
		Object.assign(form, {uncommitted: query.has('uncommitted'), raw: query.has('raw')})
		const isCut = !form.partition && partitionCount() > PARTITIONS_MAX
		const indexes = isCut ? [...Array(PARTITIONS_MAX).keys()].join() : form.partition || null
		tail = {topic, query, indexes, isCut, records: [], offsets: {}, count: 0}
		follow(tail)
	}

	function close() {
		tail?.abort.abort()
		if (tail) tail.state = 'paused'
	}

	function results(isHeld) {
		const {records, error, query} = tail
		if (records.length) return [error && notice('warn', error.message), recordList(records, display)]
		if (error) return failure(error)
		const title = query.has('filter') ? 'No new record matches the filter yet' : 'Waiting for records'
		return empty(isHeld ? 'Waiting for the transaction to end' : title)
	}

	function view({partitions}) {
		const {state, count, gap, query} = tail
		const toggle = {paused: ['Resume', () => follow(tail)], failed: ['Start again', () => open()]}[state] ?? ['Pause', close]
		const held = heldNotice(query, partitions)
		return h(
			'section.card',
			h(
				'form.controls',
				{onsubmit: act(() => goTo({name: topic, tab: 'tail', ...form}, open))},
				filterField(form),
				partitionField(form, partitions.length, partitions.length > PARTITIONS_MAX ? `0–${PARTITIONS_MAX - 1}` : 'All'),
				isolationField(form),
				schemaField(form),
				h('button.primary', 'Apply'),
				h('button', {type: 'button', onclick: act(toggle[1])}, toggle[0]),
				h('span.tools', muted(`${plural(count, 'record')} received`), badge(...STATES[state])),
			),
			tail.isCut && notice('plain', `The tail follows only the first ${PARTITIONS_MAX} partitions. Enter another to follow it.`),
			held,
			gap && notice('warn', `Partition ${gap.partition} no longer has offset ${whole(gap.from)}, so the tail went on at ${whole(gap.to)}.`),
			results(held),
		)
	}
	return {open, close, view}
}
