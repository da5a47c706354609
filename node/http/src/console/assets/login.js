// The form that appears when the broker wants a login.

import {basic, logIn, session} from './api.js'
import {act, h, redraw} from './dom.js'
import {capital} from './text.js'
import {button, field, notice} from './widgets.js'

const state = {usesToken: null, error: null}

/** `done` runs after a login has succeeded. */
export function loginForm(done) {
	// The broker's refusal names the schemes that its listener takes.
	const usesToken = state.usesToken ?? session.refusal.endsWith('Authorization: Bearer')
	const onsubmit = act(async event => {
		const {user, password, token} = Object.fromEntries(new FormData(event.target))
		try {
			if (usesToken && /[^!-~]/.test(token.trim())) throw {message: 'a token has only ASCII characters, and no space'}
			await logIn(usesToken ? `Bearer ${token.trim()}` : basic(user, password))
			// The refusal of an expired token names no scheme.
			Object.assign(state, {usesToken, error: null})
			done()
		} catch (error) {
			state.error = error.message
		}
		redraw()
	})
	const input = (name, type, autocomplete) => h('input', {key: name, name, type, autocomplete, required: true})
	const error = state.error ?? (session.hasLogin ? session.refusal : null)
	return h(
		'main.login',
		{key: 'login'},
		h(
			'form.card',
			{onsubmit},
			h('h1', h('img', {src: 'icon.svg', alt: ''}), 'Log in to Seedlog'),
			usesToken
				? h('div.stack', field('Token', input('token', 'password', 'off')))
				: h(
						'div.stack',
						field('User', input('user', 'text', 'username')),
						field('Password', input('password', 'password', 'current-password')),
					),
			error && notice('bad', capital(error)),
			h('button.primary', 'Log in'),
			button(usesToken ? 'Use a password' : 'Use a token', () => Object.assign(state, {usesToken: !usesToken, error: null}), {
				class: 'quiet',
			}),
			h('p.muted', 'Only this tab keeps the login. It stores no password.'),
		),
	)
}
