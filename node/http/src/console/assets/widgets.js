// The small parts that the pages share.

import {isDenied} from './api.js'
import {act, bind, h} from './dom.js'
import {UNKNOWN, capital, whole} from './text.js'

/** The address of a page. Names are in its query, where any text is safe. */
export const href = (page, query) => `#/${page}${query ? `?${new URLSearchParams(query)}` : ''}`
export const addressQuery = () => new URLSearchParams(location.hash.replace(/^[^?]*/, ''))

/** Gives `state` fields that the address holds, so that Back, a reload and a link keep them. */
export function inAddress(state, defaults = {filter: ''}) {
	for (const [name, fallback] of Object.entries(defaults)) {
		const set = value => {
			const query = addressQuery()
			if (value && value !== fallback) query.set(name, value)
			else query.delete(name)
			history.replaceState(null, '', `${location.hash.split('?')[0] || '#/'}?${query}`)
		}
		Object.defineProperty(state, name, {enumerable: true, get: () => addressQuery().get(name) ?? fallback, set})
	}
	return state
}

export const topicLink = name => h('a.name', {href: href('topic', {name})}, name)
export const partitionHref = (topic, index) => href('partition', {topic, index})
export const partitionLink = ({topic, index}) => h('a.name', {href: partitionHref(topic, index)}, `${topic}/${index}`)

/** `tone` is good, warn, bad, info or plain. */
export const badge = (tone, text) => h('span.badge', {class: tone}, text)
export const muted = (...content) => h('span.muted', content)
export const empty = (title, hint) => h('div.empty', h('strong', title), hint && h('p', hint))
export const notice = (tone, ...content) => h('p.notice', {class: tone, role: 'status'}, content)
export const field = (label, control) => h('label.field', h('span', label), control)
export const button = (text, onclick, props) => h('button', {type: 'button', onclick: act(onclick), ...props}, text)
export const row = (...fields) => h('div.row', fields)
export const brokerLink = (id, text = `Broker ${id}`) => h('a', {href: href('broker', {id})}, text)

/** A labelled control that edits `form[name]`. With `rows` it has several lines. */
export function input(label, form, name, props = {}) {
	const control = {key: name, spellcheck: 'false', autocomplete: 'off', ...props, ...bind(form, name)}
	return field(label, h(props.rows ? 'textarea' : 'input', control))
}

export function checkbox(label, form, name) {
	const onchange = act(event => (form[name] = event.target.checked))
	return h('label.check', {key: name}, h('input', {type: 'checkbox', checked: Boolean(form[name]), onchange}), label)
}

/** `options` has a text for each value, as an object or as pairs. */
export function select(label, form, name, options) {
	const pairs = Array.isArray(options) ? options : Object.entries(options)
	const all = pairs.map(([value, text]) => h('option', {key: value, value}, text))
	return field(label, h('select', {key: name, 'aria-label': label, ...bind(form, name)}, all))
}

/** The first `most` items, and the number of the others. */
export function some(items, most, count = items.length) {
	const rest = count - Math.min(most, items.length)
	return h('span.items', items.slice(0, most), rest > 0 && muted(`and ${whole(rest)} more`), !count && UNKNOWN)
}

export const leftOutNotice = (shown, leftOut) =>
	leftOut > 0 && notice('plain', `These are the first ${whole(shown)} by id. The filter finds the others.`)

export const card = (title, tools, ...content) => h('section.card', h('header', h('h2', title), tools && h('div.tools', tools)), content)

/** A row of figures. Each is a label, a value, and optionally a remark and a tone. */
export const stats = (...all) =>
	h(
		'dl.stats',
		all.map(([label, value, remark, tone]) => h('div', h('dt', label), h('dd.figure', {class: tone}, value), h('dd.muted', remark))),
	)

export function heading(title, {parent, beside, tools} = {}) {
	return h(
		'div.heading',
		parent &&
			h(
				'nav.parents',
				{'aria-label': 'Breadcrumb'},
				parent.map(([text, to]) => h('a', {href: to}, text)),
			),
		h('h1', {tabindex: -1}, title),
		beside,
		tools && h('div.tools', tools),
	)
}

/** A box that edits `state.filter`, and turns to the first page. The key / moves the focus to it. */
export const filterBox = (state, label, changed) =>
	h('input.filter', {
		type: 'search',
		placeholder: label,
		'aria-label': label,
		spellcheck: 'false',
		...bind(state, 'filter', () => {
			state.page = 0
			changed?.()
		}),
	})

export const meter = (share, tone) =>
	h('span.meter', {class: tone, 'aria-hidden': 'true', vars: {share: `${Math.min(100, share * 100 || 0)}%`}})

/** A card with the largest of these pairs of a label and a number. It is null if all numbers are 0. */
export function ranking(title, pairs, format = whole, most = 5) {
	const top = pairs.filter(([, it]) => it > 0).sort(([, a], [, b]) => b - a)
	const item = ([label, value]) => h('li', label, meter(value / top[0][1]), h('span.number', format(value)))
	return top.length > 0 && card(title, null, h('ul.ranking', top.slice(0, most).map(item)))
}

/** Stands in for a list that is empty only because its source has failed. */
export const unknownList = error => error && !isDenied(error) && empty('The list is not available now')

/** Stands in for content that was denied or has failed. */
export function failure(error) {
	const title = isDenied(error) ? 'Denied' : error.status === 404 ? 'Not found' : 'Not available'
	return h('div.empty.failure', {role: 'status'}, h('strong', title), h('p', capital(error.message)))
}

/** Says which parts of a response are incomplete. The page itself shows those in `except`. */
export function gaps(missing, except = []) {
	const all = Object.entries(missing).filter(([part]) => !except.includes(part))
	const denied = all.filter(([, error]) => isDenied(error))
	const failed = Map.groupBy(
		all.filter(it => !denied.includes(it)),
		([, error]) => error.message,
	)
	const names = parts => new Intl.ListFormat('en').format(parts.map(([part]) => part))
	return h(
		'div.notices',
		denied.length > 0 &&
			h('p.notice', {title: denied.map(([, it]) => it.message).join('; ')}, h('strong', 'Denied: '), `your ACLs hide ${names(denied)}.`),
		[...failed].map(([message, parts]) => notice('warn', h('strong', `Incomplete ${names(parts)}: `), message)),
	)
}

/** Shows a poll's data through `view`, or its loading or error state. Old data stays while the broker fails. */
export function loaded(poll, view) {
	if (poll.data) {
		return h(
			'div.stack',
			{class: poll.error && 'stale'},
			poll.error && notice('bad', h('strong', 'This page is out of date: '), poll.error.message),
			view(poll.data),
		)
	}
	return h('section.card', poll.error ? failure(poll.error) : h('div.empty.loading', {role: 'status'}, 'Loading…'))
}
