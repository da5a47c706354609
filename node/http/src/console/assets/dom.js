// Describes elements as plain objects, and changes the document to match them.
//
// An element that stays keeps its focus, scroll position, typed text and selection. Strings become text nodes and
// nothing else, so no data can become markup.

import {HIDDEN, escapeHidden} from './text.js'

const SVG_TAGS = new Set(['svg', 'path', 'line'])
/** The description that each node was last changed to match. */
const drawn = new WeakMap()

/**
 * Describes an element, such as h('a.button', { href }, 'Open'). The properties are optional, and are attributes except:
 * `key` identifies the element among its siblings, `onclick` and the like are handlers, `vars` sets CSS variables, and
 * `value` and `checked` set the state of a control when they change.
 */
export function h(selector, ...rest) {
	const [tag, ...classes] = selector.split('.')
	const hasProps = rest[0]?.constructor === Object && !(rest[0].tag && rest[0].children)
	const props = hasProps ? {...rest.shift()} : {}
	props.class = [...classes, props.class].filter(Boolean).join(' ') || null
	return {tag, props, children: flatten(rest)}
}

/** An absent child keeps its place as empty text, so that its siblings keep their elements when it appears. */
function flatten(children) {
	return children.flat(Infinity).flatMap(child => {
		if (child?.tag) return child
		const text = child === false ? '' : String(child ?? '')
		const mark = (it, nth) => (nth % 2 ? h('span.escape', escapeHidden(it)) : it)
		return text.split(HIDDEN).map(mark)
	})
}

function create(view) {
	if (!view.tag) return document.createTextNode('')
	if (SVG_TAGS.has(view.tag)) return document.createElementNS('http://www.w3.org/2000/svg', view.tag)
	return document.createElement(view.tag)
}

function setProperty(node, name, value) {
	if (name.startsWith('on')) node[name] = value
	else if (name === 'vars') Object.entries(value ?? {}).forEach(([it, to]) => node.style.setProperty(`--${it}`, to))
	else if (value == null || value === false) node.removeAttribute(name)
	else node.setAttribute(name, value === true ? '' : escapeHidden(String(value)))
}

function update(node, view) {
	const old = drawn.get(node)
	if (old === view) return
	drawn.set(node, view)
	if (!view.tag) {
		node.data = view
		return
	}
	const {key, value, checked, ...props} = {...old?.props, ...view.props}
	for (const name of Object.keys(props)) {
		if (old?.props[name] !== view.props[name]) setProperty(node, name, view.props[name])
	}
	patch(node, view.children)
	const isNew = view.tag === 'select' || value !== old?.props.value
	if (value != null && isNew && (!old || node.value !== value)) node.value = value
	if (checked !== old?.props.checked) node.checked = checked
}

/** Names each child by its key, or else by its place among those without one. */
function identities(views) {
	let place = 0
	return views.map(it => (it.props?.key == null ? `${place++} ${it.tag}` : `${it.tag} ${it.props.key}`))
}

function patch(parent, views) {
	const nodes = [...parent.childNodes].filter(it => drawn.has(it))
	const old = new Map(identities(nodes.map(it => drawn.get(it))).map((id, nth) => [id, nodes[nth]]))
	const wanted = identities(views).map((id, nth) => {
		const node = old.get(id) ?? create(views[nth])
		old.delete(id)
		return node
	})
	const kept = new Set(wanted)
	nodes.filter(it => !kept.has(it)).forEach(it => it.remove())
	let next = parent.firstChild
	wanted.forEach((node, nth) => {
		if (node === next) next = next.nextSibling
		else parent.insertBefore(node, next)
		update(node, views[nth])
	})
}

let draw = () => {}
let isDue = false

/** Draws the document again before the next frame. */
export function redraw() {
	if (isDue) return
	isDue = true
	requestAnimationFrame(() => {
		isDue = false
		draw()
	})
}

let focusNext = null

/** Focuses an element after the next drawing. */
export function focusSoon(selector, preventScroll = true) {
	focusNext = () => document.querySelector(selector)?.focus({preventScroll})
}

/** The sections around an element, the nearest first. */
function sectionsAround(node) {
	const section = node?.parentElement?.closest('section, main')
	return section ? [section, ...sectionsAround(section)] : []
}

/** Makes `view` the content of `root`. `after` runs after each drawing. */
export function mount(root, view, after) {
	draw = () => {
		const focused = document.activeElement
		const places = [focused, ...sectionsAround(focused)]
		patch(root, flatten([view()]))
		// A row loses the focus when it moves, and a removed element would leave it to the body.
		const place = places.find(it => it?.isConnected)
		if (place && place !== focused) place.tabIndex = -1
		if (place !== document.activeElement) place?.focus({preventScroll: true})
		focusNext?.()
		focusNext = null
		after()
	}
	redraw()
}

/** A handler that changes some state, and then draws it. */
export const act = change => event => {
	if (event.type === 'submit') event.preventDefault()
	change(event)
	redraw()
}

/** The properties of a control that edits `state[name]`. */
export const bind = (state, name, changed) => ({
	name,
	value: state[name],
	oninput: act(event => {
		state[name] = event.target.value
		changed?.()
	}),
})
