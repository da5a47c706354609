// The pages of the schema registry: its subjects, and one subject with its versions. They change nothing.

import {json} from './api.js'
import {h, redraw} from './dom.js'
import {Poll} from './poll.js'
import {table, words} from './table.js'
import {plural} from './text.js'
import {jsonTree} from './value.js'
import {badge, card, empty, failure, filterBox, heading, href, loaded, muted, stats} from './widgets.js'

const EVERY_MS = 10000
const subjectLink = (name, version, text = name) => h('a.name', {href: href('subject', {name, ...(version && {version})})}, text)

export function schemasPage() {
	const state = {filter: '', sort: 'Subject'}
	const poll = new Poll('/subjects', {everyMs: EVERY_MS})
	const columns = [words('Subject', it => it, {cell: it => subjectLink(it)})]
	const content = all => {
		const shown = all.filter(it => it.toLowerCase().includes(state.filter.toLowerCase()))
		const none = state.filter
			? empty('No subject matches the filter')
			: empty('There is no subject that you may see', 'A serializer registers its schema at its first record.')
		return card(
			plural(shown.length, 'subject'),
			filterBox(state, 'Filter subjects', () => (state.page = 0)),
			table(state, columns, shown, it => it, none),
		)
	}
	return {title: 'Schemas', poll, view: () => [heading('Schemas'), loaded(poll, content)]}
}

function versionView({version, id, schemaType, references = [], schema, deleted}, level) {
	const reference = it => h('div', `${it.name}: `, subjectLink(it.subject, it.version), muted(` version ${it.version}`))
	const lines = () => schema.split('\n').map((it, nth) => [nth > 0 && h('br'), it])
	return [
		stats(['Version', String(version), deleted && 'deleted'], ['Id', String(id)], ['Type', schemaType], ['Compatibility', level]),
		references.length > 0 && card('References', null, h('div.record-body', h('div', references.map(reference)))),
		card('Schema', null, h('div.record-body.schema', h('pre', jsonTree(schema) ?? lines()))),
	]
}

export function subjectPage(query) {
	const [name, state] = [query.get('name') ?? '', {sort: 'Version', isDescending: true}]
	const path = encodeURIComponent(name)
	let [shown, error] = [null, null]
	// A version never changes, so only the list is polled.
	async function received(numbers) {
		const version = query.get('version') ?? numbers.findLast(it => it > 0) ?? -numbers.at(-1)
		if (shown?.version === version) return
		try {
			const both = [
				json(`/subjects/${path}/versions/${encodeURIComponent(version)}`, {deleted: true}),
				json(`/config/${path}`, {defaultToGlobal: true}),
			]
			const [it, config] = await Promise.all(both)
			;[shown, error] = [{version, view: versionView(it, config.compatibilityLevel)}, null]
		} catch (caught) {
			error = caught
		}
		redraw()
	}
	const poll = new Poll(`/subjects/${path}/versions`, {query: () => ({deletedAsNegative: true}), received, everyMs: EVERY_MS})
	const cell = it => [subjectLink(name, Math.abs(it), `Version ${Math.abs(it)}`), ' ', it < 0 && badge('plain', 'deleted')]
	const content = numbers => [
		error ? h('section.card', failure(error)) : shown?.view,
		card(plural(numbers.length, 'version'), null, table(state, [words('Version', Math.abs, {cell})], numbers, String)),
	]
	const view = () => [heading(name, {parent: [['Schemas', href('schemas')]]}), loaded(poll, content)]
	return {title: name, poll, view}
}
