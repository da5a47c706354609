// The dialogs of a group's page.

import {OUTDATED, json} from './api.js'
import {admin, openDialog, preview, showWarnings} from './dialog.js'
import {h, redraw} from './dom.js'
import {groupTitle} from './groups.js'
import {minor, numbers, table, words} from './table.js'
import {capital, plural, toPosition, total} from './text.js'
import {checkbox, empty, href, input, notice, row, select} from './widgets.js'

const RESET = 'consumer-groups:reset'
const RESEND = 'consumer-groups:resend'
const TARGETS = {earliest: 'The start', latest: 'The end', to: 'An offset or a time', shift: 'A shift'}

const sum = (rows, name) => Number(total(rows.map(it => it[name])))
const strong = (rows, name) => h('strong', plural(sum(rows, name), 'record'))
const place = it => `${it.topic_name}/${it.partition_id}`
const COLUMNS = [
	words('Partition', place, {class: 'name'}),
	minor('Committed', 'before'),
	numbers('New', 'after'),
	numbers('Skipped', 'skipped'),
	numbers('Read again', 'read_again'),
]

const membersNotice = group => group?.member_count > 0 && notice('warn', 'The group has members. Stop them first.')

export function resetOffsets(id, group) {
	const [form, state] = [{target: 'earliest', to: '1h', shift: '-100', topic: '', partition: ''}, {}]
	const plan = preview(RESET, form, () => ({
		consumer_group_id: id,
		...(form.target === 'shift' ? {shift: form.shift} : {to: form.target === 'to' ? toPosition(form.to) : form.target}),
		topic_name: form.topic || null,
		partition_id: (form.topic && form.partition) || null,
	}))
	let topics = group.topics
	json('/topics').then(
		all => redraw((topics = [...new Set([...topics, ...all.sort()])])),
		() => {},
	)
	openDialog({
		title: `Reset the offsets of ${groupTitle(id)}`,
		button: 'Reset',
		confirm: groupTitle(id),
		content: live => [
			membersNotice(live),
			row(
				select('Move to', form, 'target', TARGETS),
				form.target === 'to' && input('Offset, age (1h) or local time', form, 'to', {required: true}),
				form.target === 'shift' && input('Records; back if negative', form, 'shift', {type: 'number'}),
			),
			row(
				select('Topic', form, 'topic', [['', 'All with a commit'], ...topics.map(it => [it, it])]),
				form.topic && input('Partition', form, 'partition', {type: 'number', min: 0, placeholder: 'All'}),
			),
			plan.view(rows => [
				h(
					'p',
					rows.some(it => !it.is_exact) && 'At most ',
					strong(rows, 'skipped'),
					' will be skipped, and ',
					strong(rows, 'read_again'),
					' read again.',
				),
				table(state, COLUMNS, rows, place),
			]),
		],
		run: () =>
			plan.apply(async ({data, preview_id}) => {
				const offsets = data.map(({topic_name, partition_id, after}) => ({topic_name, partition_id, offset: after}))
				await admin(RESET, {consumer_group_id: id, offsets, preview_id})
				return `Reset the offsets of ${groupTitle(id)}`
			}),
	})
}

export function resendDeadLetters(id) {
	const [form, state] = [{consumer_group_id: id, force: false}, {}]
	const plan = preview(RESEND, form, () => form)
	const columns = [words('Topic', 'topic_name', {class: 'name'}), numbers('Jobs', 'records')]
	openDialog({
		title: `Resend the dead letters of ${groupTitle(id)}`,
		button: 'Resend',
		content: () => [
			h('p', 'Each of these jobs goes back to its topic once. Every group reads it again.'),
			checkbox('Force: also send copies that cannot be checked against their topic', form, 'force'),
			plan.view(({topics, notes}) => [
				notes.map(it => notice('warn', capital(it))),
				table(state, columns, topics, 'topic_name', empty('No letter can be resent')),
			]),
		],
		run: () =>
			plan.apply(async shown => {
				const body = {...form}
				if (JSON.stringify((await plan.ask()).data.topics) !== JSON.stringify(shown.data.topics))
					throw {error_code: OUTDATED, message: 'the preview is out of date, so nothing was sent'}
				const {topics, notes} = (await admin(RESEND, body)).data
				const text = topics.length ? `Resent ${plural(sum(topics, 'records'), 'job')}` : 'No job was resent'
				if (notes.length) showWarnings(text, notes)
				return text
			}),
	})
}

export const deleteGroup = id =>
	openDialog({
		title: `Delete ${groupTitle(id)}`,
		button: 'Delete',
		confirm: groupTitle(id),
		content: live => [membersNotice(live), h('p', 'This deletes the group and its committed offsets.')],
		async run() {
			await admin('consumer-groups:delete', {consumer_group_id: id})
			location.hash = href('groups')
			return `Deleted group ${groupTitle(id)}`
		},
	})
