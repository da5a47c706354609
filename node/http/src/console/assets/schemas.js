// The pages of the schema registry: its subjects, and one subject with its versions. They change nothing.

import {json} from './api.js'
import {changes} from './diff.js'
import {h, redraw} from './dom.js'
import {Poll} from './poll.js'
import {table, words} from './table.js'
import {contains, plural} from './text.js'
import {jsonTree} from './value.js'
import {badge, card, empty, failure, filterBox, heading, href, inAddress, loaded, muted, select, stats} from './widgets.js'

const EVERY_MS = 10000
const subjectLink = (name, version, text = name) => h('a.name', {href: href('subject', {name, ...(version && {version})})}, text)

export function schemasPage() {
	const state = inAddress({sort: 'Subject'})
	const poll = new Poll('/subjects', {everyMs: EVERY_MS})
	const columns = [words('Subject', it => it, {cell: it => subjectLink(it)})]
	const content = all => {
		const shown = all.filter(it => contains(it, state.filter))
		const none = state.filter
			? empty('No subject matches the filter')
			: empty('There is no subject that you may see', 'A serializer registers its schema at its first record.')
		return card(
			plural(shown.length, 'subject'),
			filterBox(state, 'Filter subjects'),
			table(state, columns, shown, it => it, none),
		)
	}
	return {title: 'Schemas', poll, view: () => [heading('Schemas'), loaded(poll, content)]}
}

/** The versions that have a schema id. A single one opens at once. */
export function schemaPage(query) {
	const [title, state] = [`Schema id ${query.get('id')}`, {}]
	const received = ([it, other]) => it && !other && location.replace(href('subject', {name: it.subject, version: it.version}))
	const route = `/schemas/ids/${encodeURIComponent(query.get('id'))}/versions`
	const poll = new Poll(route, {query: () => ({deleted: true}), received, everyMs: EVERY_MS})
	const columns = [{title: 'Subject', cell: it => [subjectLink(it.subject, it.version), ` version ${it.version}`]}]
	const content = all => card('Versions', null, table(state, columns, all, JSON.stringify))
	return {title, poll, view: () => [heading(title), loaded(poll, content)]}
}

function linesOf({schemaType, schema, references = []}) {
	const keepDigits = (_, it, {source}) => (typeof it === 'number' ? JSON.rawJSON(source) : it)
	const text = schemaType === 'PROTOBUF' ? schema : JSON.stringify(JSON.parse(schema, keepDigits), null, 2)
	return [schemaType, ...references.map(it => `${it.name}: ${it.subject} version ${it.version}`), ...text.split('\n')]
}

function versionView({version, id, schemaType, references = [], schema, deleted}, level) {
	const reference = it => h('div', `${it.name}: `, subjectLink(it.subject, it.version), muted(` version ${it.version}`))
	const lines = () => schema.split('\n').map((it, nth) => [nth > 0 && h('br'), it])
	return [
		stats(['Version', String(version), deleted && 'deleted'], ['Id', String(id)], ['Type', schemaType], ['Compatibility', level]),
		references.length > 0 && card('References', null, h('div.record-body', h('div', references.map(reference)))),
		card('Schema', null, h('div.record-body.schema', h('pre', jsonTree(schema, Infinity) ?? lines()))),
	]
}

export function subjectPage(query) {
	const name = query.get('name') ?? ''
	const state = inAddress({sort: 'Version', isDescending: true}, {since: ''})
	const path = encodeURIComponent(name)
	let [shown, error] = [null, null]
	async function received(numbers) {
		const version = query.get('version') ?? numbers.findLast(it => it > 0) ?? -numbers.at(-1)
		const since = state.since
		const other = since || numbers.map(Math.abs).findLast(it => it < version)
		const get = it => it && json(`/subjects/${path}/versions/${encodeURIComponent(it)}`, {deleted: true})
		try {
			const [it, former, config] = await Promise.all([get(version), get(other), json(`/config/${path}`, {defaultToGlobal: true})])
			if (since !== state.since) return
			shown = {view: versionView(it, config.compatibilityLevel), other, changes: former && changes(linesOf(former), linesOf(it))}
			error = null
		} catch (caught) {
			error = caught
		}
		redraw()
	}
	const poll = new Poll(`/subjects/${path}/versions`, {query: () => ({deletedAsNegative: true}), received, everyMs: EVERY_MS})
	const cell = it => [subjectLink(name, Math.abs(it), `Version ${Math.abs(it)}`), ' ', it < 0 && badge('plain', 'deleted')]
	const content = numbers => [
		error ? h('section.card', failure(error)) : shown?.view,
		shown &&
			numbers.length > 1 &&
			card(
				shown.other ? `Changes since version ${shown.other}` : 'Changes',
				h(
					'div',
					{oninput: () => poll.start()},
					select('Compare with', state, 'since', [
						['', 'The previous version'],
						...numbers.map(it => [`${Math.abs(it)}`, `Version ${Math.abs(it)}`]),
					]),
				),
				shown.changes && h('div.record-body.schema', h('pre', shown.changes)),
			),
		card(plural(numbers.length, 'version'), null, table(state, [words('Version', Math.abs, {cell})], numbers, String)),
	]
	const view = () => [heading(name, {parent: [['Schemas', href('schemas')]]}), loaded(poll, content)]
	return {title: name, poll, view}
}
