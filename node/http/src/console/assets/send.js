// The form that sends one record: a new one, or an edited copy of one that was read.

import {isDenied, json, topicPath} from './api.js'
import {encode, fromHex, hex} from './bytes.js'
import {act, h, redraw} from './dom.js'
import {cluster} from './health.js'
import {capital, whole} from './text.js'
import {button, card, checkbox, input, row, select} from './widgets.js'

const ENCODINGS = {text: 'Text', hex: 'Hex'}
const encodings = copied => ({
	...ENCODINGS,
	...(copied?.decoded && {own: `JSON for schema id ${copied.schemaId}`}),
	...(cluster.data?.has_registry && {schema: 'JSON for a schema'}),
})

/** The text of a key, value or header, and its encoding. A text box would change the `unsafe` characters. */
function fieldOf(data, unsafe = /\p{Cc}/u) {
	if (data?.decoded) return {text: data.decoded.text, as: 'own'}
	return data && (data.text == null || unsafe.test(data.text)) ? {text: hex(data.bytes), as: 'hex'} : {text: data?.text ?? '', as: 'text'}
}

const toField = (text, encoding) => (encoding === 'hex' ? fromHex : encode)(text).toBase64()

function formOf(topic, record) {
	const [key, value] = [fieldOf(record.key), fieldOf(record.value, /[\0-\x08\r]/)]
	return {
		key: key.text,
		keyAs: key.as,
		keySubject: `${topic}-key`,
		hasEmptyKey: record.key?.bytes.length === 0,
		value: value.text,
		valueAs: value.as,
		valueSubject: `${topic}-value`,
		isNull: record.value === null,
		message: '',
		headers: (record.headers ?? []).map(it => ({name: it.name, ...fieldOf(it.value), ...(!it.value && {as: 'null'})})),
		to: String(record.partition ?? ''),
	}
}

/** The key or the value for version 3 of the API. JSON stays as it was typed, so that no number is rounded. */
function dataOf(name, form, copied, message) {
	const [text, encoding] = [form[name], form[`${name}As`]]
	const binary = data => JSON.stringify({type: 'BINARY', data})
	if (encoding in ENCODINGS) return binary(toField(text, encoding))
	// Another encoding of the same key could choose another partition.
	if (encoding === 'own' && text === copied.decoded.text) return binary(copied.bytes.toBase64())
	try {
		JSON.parse(text)
	} catch (error) {
		throw {message: `the ${name} is not JSON: ${error.message}`}
	}
	const schema = encoding === 'own' ? {schema_id: copied.schemaId} : {subject: form[`${name}Subject`], message}
	return `{"data":${text},${JSON.stringify({type: 'DECODED', ...schema}).slice(1)}`
}

function bodyOf(form, record) {
	const key = form.key || form.hasEmptyKey ? dataOf('key', form, record.key) : null
	const value = form.isNull ? null : dataOf('value', form, record.value, form.message || null)
	const headers = form.headers.map(({name, text, as}) => ({name, value: as === 'null' ? null : toField(text, as)}))
	return `{"key":${key},"value":${value},${JSON.stringify({partition_id: form.to || null, headers}).slice(1)}`
}

const headerRow = (it, nth, all) =>
	row(
		input('Header', it, 'name'),
		input('Its value', it, 'text', {disabled: it.as === 'null'}),
		select('Header is', it, 'as', {...ENCODINGS, null: 'Null'}),
		button('Remove', () => all.splice(nth, 1)),
	)

/** Returns the form's `view`, which takes the number of partitions. `sent` runs after a record is written. */
export function sendForm(topic, sent, record = {}) {
	const form = formOf(topic, record)
	let [outcome, isBusy, isPlaced] = [null, false, false]
	/** The form as it was last written. Only another button writes that again. */
	let last = null
	const isWritten = () => last === JSON.stringify(form)
	const copied = {...form}

	/** The copied partition belongs to the copied key. One that the viewer has typed stays. */
	function place({target}) {
		isPlaced ||= target.name === 'to'
		if (!isPlaced) form.to = form.key === copied.key && form.keyAs === copied.keyAs ? copied.to : ''
	}

	async function send() {
		if (isBusy) return
		const typed = JSON.stringify(form)
		;[outcome, isBusy] = [['muted', 'Sending…'], true]
		try {
			const options = {method: 'POST', headers: {'Content-Type': 'application/json'}, body: bodyOf(form, record)}
			const {id} = cluster.data ?? (await json('/ui/api/cluster'))
			const written = await json(`/v3/clusters/${id}${topicPath(topic)}/records`, {}, options)
			outcome = ['good', `Written to partition ${written.partition_id} at offset ${whole(written.offset)}`]
			last = typed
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
				{key: `${record.partition} ${record.offset}`, onsubmit: act(() => isWritten() || send()), oninput: act(place)},
				input('Value', form, 'value', {rows: 5, disabled: form.isNull, placeholder: 'Text or JSON, sent as typed'}),
				h(
					'div.send-more',
					input('Key', form, 'key', {placeholder: form.hasEmptyKey ? 'Empty' : 'None'}),
					input('Partition', form, 'to', {class: 'short', type: 'number', min: 0, max: count - 1, placeholder: 'By key'}),
					h(
						'div.stack',
						form.headers.map(headerRow),
						h(
							'div',
							button('Add a header', () => form.headers.push({name: '', ...fieldOf()})),
						),
					),
				),
				h(
					'footer',
					h('button.primary', {'aria-disabled': String(isWritten())}, 'Send'),
					select('Value is', form, 'valueAs', encodings(record.value)),
					form.valueAs === 'schema' && [
						input('Value subject', form, 'valueSubject'),
						input('Protobuf message', form, 'message', {placeholder: 'The first'}),
					],
					select('Key is', form, 'keyAs', encodings(record.key)),
					form.keyAs === 'schema' && input('Key subject', form, 'keySubject'),
					checkbox('Null value (tombstone)', form, 'isNull'),
					h('span.outcome', {role: 'status', class: outcome?.[0]}, outcome?.[1]),
					isWritten() && button('Send again', event => event.detail > 1 || send()),
				),
			),
		)
}
