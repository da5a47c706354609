// The tab that reads and searches a topic's records. The broker searches, one page for each request.

import {sendJson, topicPath} from './api.js'
import {jsonLine} from './bytes.js'
import {act, h, redraw} from './dom.js'
import {controls, decodeRecord, download, fitting, formOf, goTo, heldNotice, readOptions, recordList, save} from './record-list.js'
import {distance, fromPosition, plural, ranges, toPosition, whole} from './text.js'
import {button, empty, failure, input, meter, muted, notice, select} from './widgets.js'

/** One step shows this many more records. It ends earlier after these bytes, or this time. */
const STEP = 50
const STEP_BYTES = 8 << 20
const STEP_MS = 5 * 60000
/** The list drops its first records beyond this number. */
const KEPT_MAX = 500
const ORDERS = {newest: 'Newest first', oldest: 'Oldest first'}
const POSITION = {class: 'position', placeholder: 'Offset, 2h, or time'}

const orderOf = query => query.get('order') ?? (query.has('start') ? 'oldest' : 'newest')

const bodyOf = query => ({
	...readOptions(query),
	start: query.get('start'),
	end: query.get('end'),
	order: orderOf(query),
	partitions: query.has('partition') ? [query.get('partition')] : null,
})

function searchPage(topic, {start, end, ...body}, signal) {
	const bounds = {start: start && toPosition(start), end: end && toPosition(end)}
	return sendJson(`${topicPath(topic)}/records:search`, {...body, ...bounds}, {signal})
}

/** Searches again from the oldest record, and saves every match. After an error it saves nothing. */
async function downloadAll(topic, it) {
	const [saving, parts] = [(it.saving = {abort: new AbortController(), count: 0}), []]
	try {
		for (let cursor; cursor !== null; redraw()) {
			const page = await searchPage(topic, {...it.body, order: 'oldest', cursor, max_records: 1000}, saving.abort.signal)
			if (page.offline_partitions.length) throw {message: 'a partition has no leader'}
			parts.push(new Blob(page.records.map(decodeRecord).map(jsonLine)))
			saving.count += page.records.length
			cursor = page.cursor
		}
		save(topic, parts)
	} catch (error) {
		if (!saving.abort.signal.aborted) it.error = {message: `Nothing was downloaded: ${error.message}`}
	}
	redraw((it.saving = null))
}

async function step(topic, it) {
	const {signal} = (it.abort = new AbortController())
	Object.assign(it, {isBusy: true, error: null})
	try {
		const [wanted, until] = [it.matched + STEP, Date.now() + STEP_MS]
		for (let bytes = 0; !it.isDone && it.matched < wanted && bytes < STEP_BYTES && Date.now() < until;) {
			const body = {...it.body, cursor: it.cursor, max_records: wanted - it.matched}
			const page = await searchPage(topic, body, signal)
			const found = page.records.map(decodeRecord)
			found.forEach(record => (bytes += record.weight))
			it.records = fitting([...it.records, ...found].reverse(), KEPT_MAX).reverse()
			it.matched += found.length
			it.searched += Number(page.searched)
			it.offline.push(...page.offline_partitions)
			Object.assign(it, {cursor: page.cursor, isDone: !page.cursor, isThrottled: page.is_throttled})
			it.total = it.searched + Number(page.remaining)
			if (it.isDone && it.matched === 1 && (it.body.end || it.body.filter)) it.records[0].isOpen = true
			redraw()
		}
	} catch (error) {
		if (!signal.aborted) it.error = error
	}
	it.isBusy = false
	redraw()
}

function tally({records, matched, searched, total, body, isBusy, isDone, isThrottled}) {
	const kept = records.length < matched ? `The last ${whole(records.length)} of ` : ''
	const progress = isDone ? plural(searched, 'offset') : `${whole(searched)} of ${plural(total, 'offset')}`
	const text = body.filter ? `${whole(matched)} found in ${progress}` : plural(matched, 'record')
	return h(
		'span.tally',
		body.filter && !isDone && meter(searched / total),
		muted(isBusy && !total ? 'Reading…' : kept + text, isBusy && isThrottled && ' · slowed by your quota'),
	)
}

/** Says so if the search begins at an offset that no chosen partition has. */
function boundsNotice({start, partitions}, all) {
	const chosen = all.filter(it => it.end != null && (!partitions || it.index === Number(partitions[0])))
	if (!/^\d+$/.test(start) || !chosen.length) return null
	const bounds = name => chosen.map(it => it[name] ?? 0).sort((a, b) => distance(b, a))
	const [first, last] = [bounds('start')[0], bounds('end').at(-1)]
	if (distance(first, start) < 0) return notice('warn', `The records before offset ${whole(first)} are deleted.`)
	return distance(last, start) > 0 && notice('warn', `Offset ${whole(start)} is beyond the end, which is at ${whole(last)}.`)
}

export function recordsTab(topic, display) {
	const form = {}
	let [search, query] = [null, null]

	function open(to = query) {
		close()
		query = to
		Object.assign(form, formOf(query), {order: orderOf(query)})
		for (const name of ['start', 'end']) form[name] = fromPosition(query.get(name) ?? '')
		search = {id: performance.now(), body: bodyOf(query), records: [], offline: [], matched: 0, searched: 0}
		step(topic, search)
	}

	const close = () => [search, search?.saving].forEach(it => it?.abort.abort())
	function submit() {
		const values = {name: topic, ...form}
		try {
			for (const name of ['start', 'end']) values[name] = toPosition(form[name])
		} catch {
			// The search names the mistake.
		}
		goTo(values, open)
	}

	function results() {
		const {records, error, body, isBusy, isDone, saving} = search
		if (!records.length && error && !search.cursor) return failure(error)
		if (!records.length && isDone)
			return body.filter
				? empty('No record matches the filter', `${plural(search.searched, 'offset')} searched`)
				: empty('There are no records here')
		const further = body.filter ? 'Search further' : 'Show more'
		const toggle = () => !isDone && (isBusy ? button('Stop', () => search.abort.abort()) : button(further, () => step(topic, search)))
		return [
			h('div', {key: search.id}, recordList(records, display, [tally(search), body.filter && toggle()])),
			error && notice('bad', error.message),
			records.length > 0 &&
				h(
					'footer.pager',
					h('span', (!body.filter || records.length > 10) && toggle()),
					button(`Download ${plural(records.length, 'record')}`, () => download(topic, records)),
					(!isDone || records.length < search.matched) &&
						(saving
							? button(`Stop the download (${whole(saving.count)})`, () => saving.abort.abort())
							: button('Download all', () => downloadAll(topic, search))),
				),
		]
	}

	const view = ({partitions}) =>
		h(
			'section.card',
			h(
				'form.controls',
				{onsubmit: act(submit)},
				controls(
					form,
					partitions.length,
					'All',
					input('From', form, 'start', {...POSITION, onchange: act(() => form.start && (form.order = 'oldest'))}),
					input('Before', form, 'end', POSITION),
					select('Order', form, 'order', ORDERS),
				),
				h('button.primary', 'Search'),
			),
			search.offline.length > 0 && notice('warn', `These partitions have no leader, and are left out: ${topic}/${ranges(search.offline)}`),
			heldNotice(query, partitions),
			boundsNotice(search.body, partitions),
			results(),
		)
	return {open, close, view, refresh: () => open()}
}
