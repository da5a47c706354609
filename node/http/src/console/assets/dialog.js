// The dialog of an action, and the calls of the API's admin routes.

import {OUTDATED, json, sendJson} from './api.js'
import {act, bind, focusSoon, h, redraw} from './dom.js'
import {cluster} from './health.js'
import {capital, escapeHidden} from './text.js'
import {button, field, notice} from './widgets.js'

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
 * name that the viewer must type first, and `button` is the text of the button, if there is one. `content` gets the
 * page's data. `isCurrent` gets it afresh before the action, and says whether it still has what the dialog shows.
 */
export function openDialog(options) {
	current = {...options, typed: ''}
}

export function showWarnings(title, warnings) {
	openDialog({title, content: () => warnings.map(it => notice('warn', capital(it)))})
	focusSoon('dialog button')
}

export function closeDialog() {
	document.querySelector('dialog')?.close()
	current = null
}

async function submit(it, poll, done) {
	if (it.isBusy) return
	try {
		if (it.confirm && ![it.confirm, escapeHidden(it.confirm)].includes(it.typed)) throw {message: 'type the name exactly to confirm'}
		Object.assign(it, {isBusy: true, error: null})
		if (it.isCurrent?.(await poll.ask()) === false)
			throw {message: 'this has changed since the dialog opened, so nothing was done; open it again'}
		const text = await it.run()
		if (text) {
			if (current === it) closeDialog()
			toast = {text, until: Date.now() + TOAST_MS}
			done()
		}
	} catch (error) {
		if (error.error_code === OUTDATED) it.typed = ''
		it.error = capital(error.message) + (error.isUnanswered ? '; the action may have taken effect' : '')
	}
	it.isBusy = false
	redraw()
}

const dialog = (it, poll, done) =>
	h(
		'dialog.card',
		{'aria-label': it.title, onclose: act(() => current === it && (current = null))},
		h(
			'form.stack',
			{onsubmit: act(() => submit(it, poll, done))},
			h('h2.name', it.title),
			it.content(poll?.data),
			it.confirm &&
				field(
					['Type ', h('strong.name', it.confirm), ' to confirm'],
					h('input', {autocomplete: 'off', spellcheck: 'false', ...bind(it, 'typed')}),
				),
			it.error && notice('bad', it.error),
			h(
				'footer.tools',
				button('Close', closeDialog),
				it.button && h('button.primary', {class: it.confirm && 'bad'}, it.isBusy ? 'Working…' : it.button),
			),
		),
	)

/** `done` runs after an action has succeeded. */
export const dialogView = (poll, done) => [
	current && dialog(current, poll, done),
	h('p.toast', {role: 'status'}, Date.now() < toast?.until && h('span.name', toast.text)),
]

/** Runs after each drawing. */
export function showDialog() {
	if (current) document.querySelector('dialog:not([open])')?.showModal()
}

/** The dry run of an action. It runs again whenever the form changes, and when it has turned out to be out of date. */
export function preview(path, form, body) {
	let last = {}
	const ask = () => admin(path, {...body(), validate_only: true})
	async function load(it) {
		await new Promise(resolve => setTimeout(resolve, 250))
		if (last !== it) return
		try {
			it.shown = await ask()
		} catch (error) {
			it.error = error
		}
		redraw()
	}
	return {
		ask,
		/** Runs `action` with the response that the viewer sees. */
		async apply(action) {
			if (!last.shown || last.form !== JSON.stringify(form)) throw last.error ?? {message: 'wait for the preview'}
			return action(last.shown).catch(error => {
				if (error.error_code === OUTDATED) last = {}
				throw last.shown ? error : {...error, message: `${error.message}; check the new one`}
			})
		},
		view(show) {
			if (last.form !== JSON.stringify(form)) load((last = {form: JSON.stringify(form)}))
			if (last.error) return notice('warn', capital(last.error.message))
			return h('div.preview', last.shown ? show(last.shown.data) : h('p.muted', 'Loading the preview…'))
		},
	}
}
