// The dialog of an action, and the calls of the API's admin routes.

import {json, sendJson} from './api.js'
import {act, bind, h, redraw} from './dom.js'
import {cluster} from './health.js'
import {capital, escapeHidden} from './text.js'
import {field, notice} from './widgets.js'

const TOAST_MS = 6000
let current = null
let toast = null

const adminPath = path => `/v3/clusters/${cluster.data.id}/${path}`
export const admin = (path, body, method) => sendJson(adminPath(path), body, {method})
export const adminQuery = (path, query, method) => json(adminPath(path), query, {method})

/** A button that opens a dialog, if the listener has the option admin. `label` names a row's button. */
export const action = (text, open, label) =>
	cluster.data?.has_admin && h('button', {class: label && 'small', 'aria-label': label, onclick: act(open)}, text)

/**
 * `content` returns the fields. `run` does the action, and returns a message to close the dialog with. `confirm` is the
 * name that the viewer must type first, and `button` is the text of the button, if there is one.
 */
export function openDialog(options) {
	current = {...options, typed: ''}
}

export function closeDialog() {
	document.querySelector('dialog')?.close()
	current = null
}

async function submit(it, done) {
	if (it.isBusy) return
	try {
		if (it.confirm && ![it.confirm, escapeHidden(it.confirm)].includes(it.typed)) throw {message: 'type the name exactly to confirm'}
		Object.assign(it, {isBusy: true, error: null})
		const text = await it.run()
		if (text) {
			if (current === it) closeDialog()
			toast = {text, until: Date.now() + TOAST_MS}
			done()
		}
	} catch (error) {
		it.error = capital(error.message) + (error.isUnanswered ? '; the action may have taken effect' : '')
	}
	it.isBusy = false
	redraw()
}

const dialog = (it, done) =>
	h(
		'dialog.card',
		{'aria-label': it.title, onclose: act(() => current === it && (current = null))},
		h(
			'form.stack',
			{onsubmit: act(() => submit(it, done))},
			h('h2.name', it.title),
			it.content(),
			it.confirm &&
				field(
					['Type ', h('strong.name', it.confirm), ' to confirm'],
					h('input', {autocomplete: 'off', spellcheck: 'false', ...bind(it, 'typed')}),
				),
			it.error && notice('bad', it.error),
			h(
				'footer.tools',
				h('button', {type: 'button', onclick: act(closeDialog)}, 'Close'),
				it.button && h('button.primary', {class: it.confirm && 'bad'}, it.isBusy ? 'Working…' : it.button),
			),
		),
	)

/** `done` runs after an action has succeeded. */
export const dialogView = done => [
	current && dialog(current, done),
	h('p.toast', {role: 'status'}, Date.now() < toast?.until && h('span.name', toast.text)),
]

/** Runs after each drawing. */
export function showDialog() {
	if (current) document.querySelector('dialog:not([open])')?.showModal()
}

/** The dry run of an action. It runs again whenever the form's body changes. */
export function preview(path, body) {
	let last = {}
	async function ask(it, text) {
		await new Promise(resolve => setTimeout(resolve, 250))
		if (last !== it) return
		try {
			it.rows = (await admin(path, {...JSON.parse(text), validate_only: true})).data
		} catch (error) {
			it.error = error
		}
		redraw()
	}
	return {
		/** The rows that the viewer sees. The action applies exactly these. */
		rows() {
			if (last.rows && last.text === JSON.stringify(body())) return last.rows
			throw last.error ?? {message: 'wait for the preview'}
		},
		view(show) {
			const text = JSON.stringify(body())
			if (text !== last.text) ask((last = {text}), text)
			if (last.error) return notice('warn', capital(last.error.message))
			return h('div.preview', last.rows ? show(last.rows) : h('p.muted', 'Loading the preview…'))
		},
	}
}
