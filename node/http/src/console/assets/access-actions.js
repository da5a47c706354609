// The dialogs that edit users, ACLs and quotas, and the one that checks a right.

import {basic, logIn, session} from './api.js'
import {admin, adminQuery, openDialog, showWarnings} from './dialog.js'
import {h} from './dom.js'
import {cluster} from './health.js'
import {capital} from './text.js'
import {checkbox, input, notice, row, select} from './widgets.js'

const REQUIRED = {required: true}
const CONFIGS = ['DESCRIBE_CONFIGS', 'ALTER_CONFIGS']
const OPERATIONS = {
	TOPIC: ['READ', 'WRITE', 'DESCRIBE', 'CREATE', 'DELETE', 'ALTER', ...CONFIGS],
	GROUP: ['READ', 'DESCRIBE', 'DELETE', ...CONFIGS],
	TRANSACTIONAL_ID: ['WRITE', 'DESCRIBE'],
	CLUSTER: ['DESCRIBE', 'CREATE', 'ALTER', ...CONFIGS, 'CLUSTER_ACTION', 'IDEMPOTENT_WRITE'],
}
const QUOTAS = ['producer_byte_rate', 'consumer_byte_rate', 'connection_creation_rate']

export const inWords = code => capital(code.toLowerCase().replaceAll('_', ' '))
const choices = codes => codes.map(it => [it, inWords(it)])
const principalOf = user => (/^user:/i.test(user) ? user : `User:${user}`)
const aclText = it =>
	`${it.permission} ${it.principal} from ${it.host} to ${it.operation} on ${it.resource_type} ${it.resource_name}` +
	(it.pattern_type === 'PREFIXED' ? ' (prefix)' : '')
export const entityText = entity =>
	Object.entries(entity)
		.reverse()
		.map(([type, name]) => `${type} ${name ?? '(default)'}`)
		.join(', ')

const resourceFields = form => [
	select('Resource', form, 'type', choices(Object.keys(OPERATIONS))),
	form.type !== 'CLUSTER' && input('Name', form, 'name', REQUIRED),
]
const resourceOf = ({type, name}) => ({resource_type: type, resource_name: type === 'CLUSTER' ? 'kafka-cluster' : name})

export function setUser(name) {
	const form = {name: name ?? '', password: '', again: ''}
	const secret = {type: 'password', autocomplete: 'new-password', required: true}
	openDialog({
		title: name ? `Change the password of ${name}` : 'Add a user',
		button: 'Save',
		isCurrent: ({users}) => !name || users?.some(it => it.name === name),
		content: () => [
			!name && input('Name', form, 'name', REQUIRED),
			row(input('Password', form, 'password', secret), input('Repeat it', form, 'again', secret)),
		],
		async run() {
			if (form.password !== form.again) throw {message: 'the two passwords differ'}
			if (!name && form.name.includes(':')) throw {message: 'a name with a colon cannot log in over HTTP'}
			if (!name && (await adminQuery('users')).data.some(it => it.name === form.name)) throw {message: 'this user exists already'}
			await admin('users:alter', {name: form.name, password: form.password})
			// The token ends with the former password. If this fails, the viewer gets the login form.
			if (session.hasLogin && cluster.data?.principal === `User:${name}`) await logIn(basic(name, form.password)).catch(() => {})
			return `Set the password of ${form.name}`
		},
	})
}

/** A dialog that deletes one thing, once the viewer has typed `confirm`. */
const deletion = (what, confirm, text, remove, {fields, isCurrent} = {}) =>
	openDialog({
		title: `Delete ${what}`,
		button: 'Delete',
		confirm,
		isCurrent,
		content: () => [h('p.name', text), fields?.()],
		run: () => remove().then(() => `Deleted ${what}`),
	})

export function deleteUser(name) {
	const form = {force: false, isLastLogin: false}
	const remove = () =>
		admin('users:delete', {name, force: form.force}).catch(error => {
			form.isLastLogin ||= error.status === 409
			throw error
		})
	const fields = () => form.isLastLogin && checkbox('Force the deletion', form, 'force')
	deletion(`user ${name}`, name, 'Its connections will be closed. Its ACLs and quotas stay.', remove, {fields})
}

export function deleteAcl({resource, pattern, name, ...rest}) {
	const acl = {...rest, resource_type: resource, pattern_type: pattern, resource_name: name}
	deletion('the ACL', acl.principal, aclText(acl), () => adminQuery('acls', acl, 'DELETE'))
}

const hasQuota = quota => now => now.quotas?.some(it => JSON.stringify(it) === JSON.stringify(quota))

export function deleteQuota(quota) {
	const {entity, name} = quota
	const remove = () => admin('quotas:alter', {entity, data: [{name, value: null}]})
	deletion('the quota', name, `${name} of ${entityText(entity)}`, remove, {isCurrent: hasQuota(quota)})
}

export function addAcls() {
	const form = {user: '', permission: 'ALLOW', type: 'TOPIC', name: '', pattern: 'LITERAL', host: '*'}
	const operations = () => [...OPERATIONS[form.type], 'ALL']
	openDialog({
		title: 'Add ACLs',
		button: 'Add',
		content: () => [
			row(
				select('Permission', form, 'permission', choices(['ALLOW', 'DENY'])),
				input('User, or * for all', form, 'user', REQUIRED),
				input('From host', form, 'host', REQUIRED),
			),
			row(resourceFields(form), form.type !== 'CLUSTER' && select('Pattern', form, 'pattern', choices(['LITERAL', 'PREFIXED']))),
			h(
				'fieldset',
				h('legend', 'Operations'),
				operations().map(it => checkbox(inWords(it), form, it)),
			),
		],
		async run() {
			const {user, permission, host, type, pattern} = form
			const acl = {principal: principalOf(user), permission, host, ...resourceOf(form)}
			acl.pattern_type = type === 'CLUSTER' ? 'LITERAL' : pattern
			const data = operations().flatMap(operation => (form[operation] ? {...acl, operation} : []))
			if (!data.length) throw {message: 'choose an operation'}
			const warnings = (await admin('acls:batch', {data}))?.warnings
			if (warnings) showWarnings('The ACLs are added, but may never match', warnings)
			return `Added the ACLs of ${acl.principal}`
		},
	})
}

/** Changes this quota, or adds one. */
export function setQuota(quota) {
	const form = {name: quota?.name ?? QUOTAS[0], value: String(quota?.value ?? ''), user: '', 'client-id': '', ip: ''}
	const isOfIp = () => form.name === QUOTAS[2]
	const types = () => (isOfIp() ? {ip: 'IP address'} : {user: 'User', 'client-id': 'Client id'})
	openDialog({
		title: quota ? `Change ${quota.name} of ${entityText(quota.entity)}` : 'Add a quota',
		button: 'Save',
		isCurrent: quota && hasQuota(quota),
		content: () => [
			!quota && [
				select('Quota', form, 'name', choices(QUOTAS)),
				row(Object.entries(types()).map(([type, text]) => input(`${text}, or * for the default`, form, type))),
			],
			input(isOfIp() ? 'Connections a second' : 'Bytes a second, such as 10MiB', form, 'value', REQUIRED),
		],
		async run() {
			const parts = Object.keys(types()).flatMap(it => (form[it] ? [[it, form[it] === '*' ? null : form[it]]] : []))
			if (!quota && !parts.length) throw {message: 'say to whom the quota applies'}
			const entity = quota?.entity ?? Object.fromEntries(parts)
			await admin('quotas:alter', {entity, data: [{name: form.name, value: form.value}]})
			return `Set ${form.name} of ${entityText(entity)}`
		},
	})
}

function verdict({is_granted, is_enforced, decided_by, acl}) {
	const reasons = {AUTHORIZER_OFF: 'The authorizer is off.', SUPER_USER: 'The user is a superuser.', NO_ACL: 'No ACL allows it.'}
	return notice(
		is_granted ? 'good' : 'bad',
		h('strong', is_granted ? 'Allowed. ' : 'Denied. '),
		reasons[decided_by] ?? `This ACL decides: ${aclText(acl)}.`,
		!is_granted && !is_enforced && ' The mode is log, so the request would still run.',
	)
}

export function checkRight() {
	const form = {user: '', host: '', type: 'TOPIC', name: '', operation: 'READ'}
	let answer = null
	openDialog({
		title: 'May this user do that?',
		button: 'Check',
		content() {
			if (!OPERATIONS[form.type].includes(form.operation)) form.operation = OPERATIONS[form.type][0]
			return [
				row(input('User', form, 'user', REQUIRED), input('From IP address', form, 'host', {placeholder: 'Any other'})),
				row(resourceFields(form), select('Operation', form, 'operation', choices(OPERATIONS[form.type]))),
				answer?.question === JSON.stringify(form) && verdict(answer),
			]
		},
		async run() {
			const question = JSON.stringify(form)
			const query = {principal: principalOf(form.user), host: form.host || null, operation: form.operation}
			answer = {question, ...(await adminQuery('acls:check', {...query, ...resourceOf(form)}))}
		},
	})
}
