// Shows records: a line for each, which opens to its whole key, value and headers. It also has the controls that the
// tabs for records share.

import {decode, encode, jsonLine} from './bytes.js'
import {act, h, redraw} from './dom.js'
import {cluster} from './health.js'
import {dateTime, distance, whole} from './text.js'
import {FORMATS, block, preview} from './value.js'
import {addressQuery, button, checkbox, href, input, muted, notice, select} from './widgets.js'

const HEADERS_MAX = 100
const HEADER_CHARS_MAX = 4096
/** A list keeps records of at most this weight in all. */
const KEPT_BYTES_MAX = 32 << 20
const HEADER_BYTES = 64

function withSchema(name, record) {
	const json = record[`${name}_decoded`]
	return record[name] == null
		? null
		: {
				...decode(record[name]),
				schemaId: record[`${name}_schema_id`],
				decoded: json && {bytes: encode(json), text: json},
				isUndecoded: `; ${record.schema_error}`.includes(`; ${name}: `),
			}
}

/** Decodes a record of the API's format binary or binary_decoded. Its weight is about its memory in bytes. */
export function decodeRecord(record) {
	const {key, value, key_decoded, value_decoded, headers = [], ...rest} = record
	const texts = [key, value, key_decoded, value_decoded, ...headers.flatMap(it => [it.name, it.value])]
	return {
		...rest,
		weight: texts.reduce((sum, it) => sum + (it?.length ?? 0), HEADER_BYTES * headers.length),
		key: withSchema('key', record),
		value: withSchema('value', record),
		headers: headers.map(({name, value}) => ({name, value: decode(value)})),
	}
}

/** The first records that fit into a list of `most`, at least one, and those that the viewer has opened. */
export function fitting(records, most) {
	let bytes = 0
	return records.filter((it, nth) => ((bytes += it.weight) <= KEPT_BYTES_MAX && nth < most) || !nth || it.isOpen)
}

/** The values of the controls that both tabs have. */
export const formOf = query => ({
	filter: query.get('filter') ?? '',
	partition: query.get('partition') ?? '',
	uncommitted: query.has('uncommitted'),
	raw: query.has('raw'),
})

/** Those controls, around a tab's own. */
export const controls = (form, count, placeholder, ...own) => [
	input('Filter', form, 'filter', {class: 'filter', type: 'search', placeholder: 'Text, or user.id = 12'}),
	input('Partition', form, 'partition', {class: 'short', type: 'number', min: 0, max: count - 1, placeholder}),
	own,
	checkbox('Uncommitted too', form, 'uncommitted'),
	cluster.data?.has_registry && checkbox('Ignore schemas', form, 'raw'),
]

export const readOptions = query => ({
	filter: query.get('filter'),
	format: query.has('raw') ? 'binary' : 'binary_decoded',
	isolation: query.has('uncommitted') ? 'read_uncommitted' : 'read_committed',
})

/** The address of a topic's page with these values, and with the present formats. */
export function topicHref(values) {
	const formats = ['keys', 'values'].map(it => [it, addressQuery().get(it)])
	return href(
		'topic',
		[...Object.entries(values), ...formats].filter(([, it]) => it),
	)
}

/** Puts a form's values into the address. `reopen` runs if the address has them already. */
export function goTo(values, reopen) {
	const to = topicHref(values)
	if (location.hash === to) reopen()
	else location.hash = to
}

export const heldNotice = (query, partitions) =>
	!query.has('uncommitted') &&
	partitions.some(it => it.stable != null && it.stable !== it.end) &&
	notice('plain', 'An open transaction hides the newest records. Choose “Uncommitted too” to see them.')

/** The file is in the order of the logs, so that its import ends on each key's newest value. */
export function download(name, records) {
	const sorted = [...records].sort((a, b) => a.partition - b.partition || distance(b.offset, a.offset))
	save(name, sorted.map(jsonLine))
}

export function save(name, parts) {
	const url = URL.createObjectURL(new Blob(parts, {type: 'application/x-ndjson'}))
	Object.assign(document.createElement('a'), {href: url, download: `${name}.jsonl`}).click()
	setTimeout(() => URL.revokeObjectURL(url), 60000)
}

/** A page that came over plain HTTP has no navigator.clipboard. */
function copy(text) {
	const write = event => {
		event.clipboardData.setData('text/plain', text)
		event.preventDefault()
	}
	document.addEventListener('copy', write)
	const isCopied = document.execCommand('copy')
	document.removeEventListener('copy', write)
	return isCopied
}

function buttons(it, {resend}) {
	const {topic, partition, offset, value} = it
	const place = {partition: `${partition}`, start: `${offset}`, end: BigInt(offset) + 1n}
	const link = new URL(topicHref({name: topic, ...place, uncommitted: true}), location)
	const small = (text, onclick) => button(text, onclick, {class: 'small'})
	const copying = (what, text) =>
		small(`Copy ${what}`, () => {
			it.status = copy(text()) ? `Copied the ${what}` : 'The browser has refused to copy'
			setTimeout(() => redraw((it.status = null)), 3000)
		})
	return h(
		'div.record-tools',
		value && copying(value.text == null ? 'value as base64' : 'value', () => value.text ?? value.bytes.toBase64()),
		value?.decoded && copying('decoded value', () => value.decoded.text),
		copying('record', () => jsonLine(it)),
		copying('link', () => link.href),
		small('Download', () => download(`${topic}-${partition}-${offset}`, [it])),
		resend && small('Edit and send', () => resend(it)),
		h('span.muted', {role: 'status'}, it.status),
	)
}

function body({key, value, headers}, display) {
	const shown = data => preview(data, 'auto', HEADER_CHARS_MAX)
	const header = it => h('div', h('strong', preview({bytes: encode(it.name)}, 'text')), ': ', shown(it.value))
	return h(
		'div.record-body',
		h('div', block('Value', value, display.values)),
		h(
			'div',
			block('Key', key, display.keys),
			headers.length > 0 && [
				h('h3', 'Headers ', muted(whole(headers.length))),
				h('pre', headers.slice(0, HEADERS_MAX).map(header), headers.length > HEADERS_MAX && '…'),
			],
		),
	)
}

function row(it, display) {
	// The views stay the same objects, so that a drawing skips them and a fold stays as the viewer has set it.
	const formats = `${display.keys} ${display.values}`
	if (it.views?.formats !== formats) it.views = {formats}
	it.views.line ??= h(
		'summary',
		h('span.muted', dateTime(Number(it.timestamp))),
		h('span.number', it.partition),
		h('span.number', {class: it.offset > 1e9 && 'long', title: it.offset}, whole(it.offset)),
		h('span.key', preview(it.key, display.keys)),
		h('span.value', preview(it.value, display.values)),
	)
	return h(
		'details.record',
		{key: `${it.partition} ${it.offset}`, open: it.isOpen, ontoggle: act(event => (it.isOpen = event.target.open))},
		it.views.line,
		it.isOpen && [
			it.schema_error && notice('warn', `Cannot decode the ${it.schema_error}`),
			buttons(it, display),
			(it.views.body ??= body(it, display)),
		],
	)
}

/** `display` has the formats of `keys` and `values`, and optionally a function that can `resend` a record. */
export const recordList = (records, display, status) =>
	h(
		'div.records',
		h(
			'div.record-bar',
			status,
			h('div.tools', select('Keys as', display, 'keys', FORMATS), select('Values as', display, 'values', FORMATS)),
		),
		h(
			'div.record-titles',
			h('span', 'Time'),
			h('span.number', 'Partition'),
			h('span.number', 'Offset'),
			h('span.key', 'Key'),
			h('span.value', 'Value'),
		),
		records.map(it => row(it, display)),
	)
