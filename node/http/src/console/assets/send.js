// The form that sends one record: a new one, or an edited copy of one that was read.

import {isDenied, json, topicPath} from './api.js'
import {encode, fromHex, hex, toBase64} from './bytes.js'
import {act, h, redraw} from './dom.js'
import {cluster} from './health.js'
import {capital, escapeHidden, whole} from './text.js'
import {card, input, select} from './widgets.js'

const ENCODINGS = {text: 'Text', hex: 'Hex'}
const encodings = () => ({...ENCODINGS, ...(cluster.data?.has_registry && {schema: 'JSON for a schema'})})

/** A text box would change a CR, and a one-line box any control character. */
const encodingOf = (data, unsafe) => (data?.decoded ? 'schema' : data && (data.text == null || unsafe.test(data.text)) ? 'hex' : 'text')
const typed = (data, encoding) => (!data ? '' : encoding === 'hex' ? hex(data.bytes) : (data.decoded ?? data).text)
const toField = (text, encoding) => toBase64(encoding === 'hex' ? fromHex(text) : encode(text))
const headerLine = ({name, value}) => escapeHidden(`${name}: ${value?.text ?? hex(value?.bytes ?? [])}`)

/** A line that the viewer has not changed keeps the bytes of its header. */
function parseHeader(line, originals) {
	const nth = originals.findIndex(it => headerLine(it) === line)
	if (nth >= 0) return originals.splice(nth, 1).map(({name, value}) => ({name, value: value && toBase64(value.bytes)}))
	const colon = line.indexOf(':')
	if (colon < 1) throw {message: 'write each header as name: value'}
	return {name: line.slice(0, colon).trim(), value: toField(line.slice(colon + 1).trimStart())}
}

function formOf(topic, {key, value, headers = [], partition}) {
	const [keyAs, valueAs] = [encodingOf(key, /\p{Cc}/u), encodingOf(value, /[\0-\x08\r]/)]
	return {
		key: typed(key, keyAs),
		keyAs,
		hasEmptyKey: key?.bytes.length === 0,
		value: typed(value, valueAs),
		valueAs,
		isNull: value === null,
		keySubject: `${topic}-key`,
		valueSubject: `${topic}-value`,
		copiedKey: key,
		message: '',
		headers: headers.map(headerLine).join('\n'),
		originals: headers,
		to: String(partition ?? ''),
	}
}

/** A key or value for version 3 of the API. JSON stays as it was typed, so that no number is rounded. */
function dataOf(name, text, encoding, schema) {
	if (encoding !== 'schema') return JSON.stringify({type: 'BINARY', data: toField(text, encoding)})
	try {
		JSON.parse(text)
	} catch (error) {
		throw {message: `the ${name} is not JSON: ${error.message}`}
	}
	return `{"data":${text},${JSON.stringify({type: 'DECODED', ...schema}).slice(1)}`
}

/** A copied key keeps its bytes. A newer schema would give it another id, and so another partition. */
function keyOf({key, keyAs, hasEmptyKey, keySubject, copiedKey}) {
	if (keyAs === 'schema' && key === copiedKey?.decoded?.text) return dataOf('key', hex(copiedKey.bytes), 'hex')
	return key || hasEmptyKey ? dataOf('key', key, keyAs, {subject: keySubject}) : null
}

function bodyOf(form) {
	const originals = [...form.originals]
	const lines = form.headers.split('\n').filter(it => it.trim())
	const schema = {subject: form.valueSubject, message: form.message || null}
	const value = form.isNull ? null : dataOf('value', form.value, form.valueAs, schema)
	const rest = {partition_id: form.to || null, headers: lines.flatMap(it => parseHeader(it, originals))}
	return `{"key":${keyOf(form)},"value":${value},${JSON.stringify(rest).slice(1)}`
}

/** Returns the form's `view`, which takes the number of partitions. `sent` runs after a record is written. */
export function sendForm(topic, sent, record = {}) {
	const form = formOf(topic, record)
	let [outcome, isBusy, isPlaced] = [null, false, false]
	const copied = {...form}

	/** The copied partition belongs to the copied key. One that the viewer has typed stays. */
	function place({target}) {
		isPlaced ||= target.name === 'to'
		if (!isPlaced) form.to = form.key === copied.key && form.keyAs === copied.keyAs ? copied.to : ''
	}

	async function send() {
		if (isBusy) return
		;[outcome, isBusy] = [['muted', 'Sending…'], true]
		try {
			const options = {method: 'POST', headers: {'Content-Type': 'application/json'}, body: bodyOf(form)}
			const {id} = cluster.data ?? (await json('/ui/api/cluster'))
			const written = await json(`/v3/clusters/${id}${topicPath(topic)}/records`, {}, options)
			outcome = ['good', `Written to partition ${written.partition_id} at offset ${whole(written.offset)}`]
			sent()
		} catch (error) {
			const advice = isDenied(error) ? `; this needs the right WRITE on topic ${topic}` : ''
			outcome = ['bad', capital(error.message) + (error.isUnanswered ? '; the record may have been written' : advice)]
		}
		isBusy = false
		redraw()
	}

	return count =>
		card(
			'Send a record',
			null,
			h(
				'form.send',
				{key: record.offset, onsubmit: act(send), oninput: act(place)},
				input('Value', form, 'value', {rows: 5, disabled: form.isNull, placeholder: 'Text or JSON, sent as typed'}),
				h(
					'div.send-more',
					input('Key', form, 'key', {placeholder: form.hasEmptyKey ? 'Empty' : 'None'}),
					input('Partition', form, 'to', {class: 'short', type: 'number', min: 0, max: count - 1, placeholder: 'By key'}),
					input('Headers', form, 'headers', {rows: 2, placeholder: 'name: value'}),
				),
				h(
					'footer',
					h('button.primary', 'Send'),
					select('Value is', form, 'valueAs', encodings()),
					form.valueAs === 'schema' && [
						input('Value subject', form, 'valueSubject'),
						input('Protobuf message', form, 'message', {placeholder: 'The first'}),
					],
					select('Key is', form, 'keyAs', encodings()),
					form.keyAs === 'schema' && input('Key subject', form, 'keySubject'),
					input('Null value (tombstone)', form, 'isNull', {type: 'checkbox'}),
					h('span.outcome', {role: 'status', class: outcome?.[0]}, outcome?.[1]),
				),
			),
		)
}
