// The page of the authorizer, and of the users, ACLs and quotas.

import * as dialogs from './access-actions.js'
import {action} from './dialog.js'
import {h} from './dom.js'
import {cluster} from './health.js'
import {Poll} from './poll.js'
import {MINOR, numbers, table, words} from './table.js'
import {UNKNOWN, capital, contains, size, whole} from './text.js'
import {badge, button, card, empty, failure, filterBox, gaps, heading, inAddress, loaded, muted, some, stats} from './widgets.js'

const NAME = {class: 'name'}
const entity = quota => dialogs.entityText(quota.entity)
const buttons = cell => ({isNumber: true, class: 'buttons', cell})
const resource = it => [
	muted(it.resource.toLowerCase().replace('_', ' ')),
	' ',
	h('span.name', it.name),
	' ',
	it.pattern === 'PREFIXED' && badge('plain', 'prefix'),
]

/** For each part: its title, the command that adds to it, its columns, and the button and dialog that add to it. */
const PARTS = {
	acls: [
		'ACLs',
		'seedlog acl add',
		[
			words('Principal', 'principal', NAME),
			words('Permission', 'permission', {
				cell: it => badge(it.permission === 'ALLOW' ? 'good' : 'bad', capital(it.permission.toLowerCase())),
			}),
			words('Operation', it => dialogs.inWords(it.operation)),
			words('Resource', it => `${it.resource} ${it.name}`, {cell: resource}),
			words('Host', 'host', MINOR),
			buttons(it => action('Delete', () => dialogs.deleteAcl(it), `Delete the ACL of ${it.principal} on ${it.name}`)),
		],
		['Add ACLs', dialogs.addAcls],
	],
	users: [
		'Users',
		'seedlog user set',
		[
			words('User', 'name', NAME),
			{
				title: 'Mechanisms',
				isMinor: true,
				cell: it =>
					some(
						it.mechanisms.map(name => badge('plain', name)),
						2,
					),
			},
			buttons(({name}) => [
				action('Password', () => dialogs.setUser(name), `Change the password of ${name}`),
				action('Delete', () => dialogs.deleteUser(name), `Delete user ${name}`),
			]),
		],
		['Add a user', () => dialogs.setUser()],
	],
	quotas: [
		'Quotas',
		'seedlog quota set',
		[
			words('Applies to', entity, NAME),
			words('Quota', 'name', {class: 'mono name'}),
			numbers('Limit', 'value', String, {cell: it => (it.name.endsWith('byte_rate') ? `${size(it.value)}/s` : it.value)}),
			buttons(it => [
				action('Edit', () => dialogs.setQuota(it), `Edit ${it.name} of ${entity(it)}`),
				action('Delete', () => dialogs.deleteQuota(it), `Delete ${it.name} of ${entity(it)}`),
			]),
		],
		['Add a quota', () => dialogs.setQuota()],
	],
}

export function accessPage() {
	const state = inAddress({acls: {sort: 'Principal'}, users: {}, quotas: {}})
	const poll = new Poll('access', {everyMs: 5000})
	const refilter = () => Object.keys(PARTS).forEach(name => (state[name].page = 0))
	const part = (data, name) => {
		const [title, command, columns, add] = PARTS[name]
		if (name === 'acls' && data.authorizer?.mode === 'off') {
			return card(title, null, empty('The authorizer is off', ['Start with ', h('code', 'seedlog acl mode log'), '.']))
		}
		if (!data[name]) return card(title, null, failure(data.missing[name]))
		const rows = data[name].filter(row => columns.some(it => it.sort && contains(String(it.sort(row)), state.filter)))
		const none = data[name].length
			? empty('Nothing matches the filter')
			: empty('There are none', ['Add one with ', h('code', command), '.'])
		return card(title, [muted(whole(rows.length)), action(...add)], table(state[name], columns, rows, JSON.stringify, none))
	}
	const content = data => {
		const {mode, super_users: superUsers} = data.authorizer ?? {}
		return [
			stats(
				[
					'Authorizer',
					mode ? capital(mode) : UNKNOWN,
					mode && (mode === 'enforce' ? 'ACLs decide each request' : 'ACLs refuse nothing'),
					mode === 'enforce' && 'good',
				],
				[
					'Super users',
					whole(superUsers?.length),
					superUsers?.length > 0 &&
						some(
							superUsers.map(it => h('span.name', it)),
							4,
						),
				],
				['You are', h('span.name', cluster.data?.principal ?? UNKNOWN), 'the console has your rights'],
			),
			part(data, 'acls'),
			part(data, 'users'),
			part(data, 'quotas'),
			gaps(data.missing, Object.keys(PARTS)),
		]
	}
	return {
		title: 'Access',
		poll,
		view: () => [
			heading('Access', {tools: [button('Check a right', dialogs.checkRight), filterBox(state, 'Filter', refilter)]}),
			loaded(poll, content),
		],
	}
}
