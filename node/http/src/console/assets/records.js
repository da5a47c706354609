// The tab that reads and searches a topic's records. The broker searches, one page for each request.

import {sendJson, topicPath} from './api.js'
import {act, h, redraw} from './dom.js'
import {
	decodeRecord,
	download,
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
import {fromPosition, plural, ranges, toPosition, whole} from './text.js'
import {empty, failure, input, meter, muted, notice, select} from './widgets.js'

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
	filter: query.get('filter'),
	start: query.get('start'),
	end: query.get('end'),
	order: orderOf(query),
	partitions: query.has('partition') ? [query.get('partition')] : null,
	isolation: isolationOf(query),
	format: formatOf(query),
})

async function step(topic, it) {
	const {signal} = (it.abort = new AbortController())
	Object.assign(it, {isBusy: true, error: null})
	try {
		const [wanted, until] = [it.matched + STEP, Date.now() + STEP_MS]
		for (let bytes = 0; !it.isDone && it.matched < wanted && bytes < STEP_BYTES && Date.now() < until;) {
			const body = {...it.body, cursor: it.cursor, max_records: wanted - it.matched}
			const page = await sendJson(`${topicPath(topic)}/records:search`, body, {signal})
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
	const [first, last] = chosen.reduce(
		([min, max], it) => [BigInt(it.start ?? 0) < min ? BigInt(it.start ?? 0) : min, BigInt(it.end) > max ? BigInt(it.end) : max],
		[2n ** 63n, 0n],
	)
	if (BigInt(start) < first) return notice('warn', `The records before offset ${whole(first)} are deleted.`)
	return BigInt(start) > last && notice('warn', `Offset ${whole(start)} is beyond the end, which is at ${whole(last)}.`)
}

export function recordsTab(topic, display) {
	const form = {}
	let [search, query] = [null, null]

	function open(to = query) {
		close()
		query = to
		for (const name of ['partition', 'filter', 'start', 'end']) form[name] = query.get(name) ?? ''
		;[form.start, form.end] = [form.start, form.end].map(fromPosition)
		Object.assign(form, {order: orderOf(query), uncommitted: query.has('uncommitted'), raw: query.has('raw')})
		search = {id: performance.now(), body: bodyOf(query), records: [], offline: [], matched: 0, searched: 0}
		step(topic, search)
	}

	const close = () => search?.abort.abort()
	const submit = () => goTo({name: topic, ...form, start: toPosition(form.start), end: toPosition(form.end)}, open)

	function results() {
		const {records, error, body, isBusy, isDone} = search
		if (!records.length && error && !search.cursor) return failure(error)
		if (!records.length && isDone)
			return body.filter
				? empty('No record matches the filter', `${plural(search.searched, 'offset')} searched`)
				: empty('There are no records here')
		const further = body.filter ? 'Search further' : 'Show more'
		const button = (text, onclick) => h('button', {onclick: act(onclick)}, text)
		const toggle = () => !isDone && (isBusy ? button('Stop', close) : button(further, () => step(topic, search)))
		return [
			h('div', {key: search.id}, recordList(records, display, [tally(search), body.filter && toggle()])),
			error && notice('bad', error.message),
			records.length > 0 &&
				h(
					'footer.pager',
					h('span', (!body.filter || records.length > 10) && toggle()),
					button(`Download ${plural(records.length, 'record')}`, () => download(topic, records)),
				),
		]
	}

	const view = ({partitions}) =>
		h(
			'section.card',
			h(
				'form.controls',
				{onsubmit: act(submit)},
				filterField(form),
				partitionField(form, partitions.length),
				input('From', form, 'start', {...POSITION, onchange: act(() => form.start && (form.order = 'oldest'))}),
				input('Before', form, 'end', POSITION),
				select('Order', form, 'order', ORDERS),
				isolationField(form),
				schemaField(form),
				h('button.primary', 'Search'),
			),
			search.offline.length > 0 && notice('warn', `These partitions have no leader, and are left out: ${topic}/${ranges(search.offline)}`),
			heldNotice(query, partitions),
			boundsNotice(search.body, partitions),
			results(),
		)
	return {open, close, view, refresh: () => open()}
}
