// The dialogs of a group's page.

import {admin, openDialog, preview} from './dialog.js'
import {h} from './dom.js'
import {groupTitle} from './groups.js'
import {MINOR, numbers, table, words} from './table.js'
import {capital, distance, plural, toPosition, total, whole} from './text.js'
import {empty, href, input, notice, row, select} from './widgets.js'

const RESET = 'consumer-groups:reset'
const RESEND = 'consumer-groups:resend'
const TARGETS = {earliest: 'The start', latest: 'The end', to: 'An offset or a time', shift: 'A shift'}

/** Offsets before the log's start are neither skipped nor read again. */
const moved = it => (it.before == null ? 0 : Math.min(distance(it.before, it.after), distance(it.start, it.after)))
const skipped = it => Math.max(0, moved(it))
const repeated = it => Math.max(0, -moved(it))
const place = it => `${it.topic_name}/${it.partition_id}`
const COLUMNS = [
	words('Partition', place, {class: 'name'}),
	numbers('Committed', it => it.before, whole, MINOR),
	numbers('New', it => it.after),
	numbers('Skipped', skipped),
	numbers('Read again', repeated),
]

const membersNotice = group => group.member_count > 0 && notice('warn', 'The group has members. Stop them first.')

export function resetOffsets(id, group) {
	const [form, state] = [{target: 'earliest', to: '1h', shift: '-100', topic: '', partition: ''}, {}]
	const plan = preview(RESET, () => ({
		consumer_group_id: id,
		...({shift: {shift: form.shift}, to: {to: toPosition(form.to)}}[form.target] ?? {to: form.target}),
		topic_name: form.topic || null,
		partition_id: (form.topic && form.partition) || null,
	}))
	const sum = (rows, count) => h('strong', plural(Number(total(rows.map(count))), 'record'))
	openDialog({
		title: `Reset the offsets of ${groupTitle(id)}`,
		button: 'Reset',
		confirm: groupTitle(id),
		content: () => [
			membersNotice(group),
			row(
				select('Move to', form, 'target', TARGETS),
				form.target === 'to' && input('Offset, age (1h) or local time', form, 'to', {required: true}),
				form.target === 'shift' && input('Records; back if negative', form, 'shift', {type: 'number'}),
			),
			row(
				select('Topic', form, 'topic', [['', 'All'], ...group.topics.map(it => [it, it])]),
				form.topic && input('Partition', form, 'partition', {type: 'number', min: 0, placeholder: 'All'}),
			),
			plan.view(rows => [
				h('p', sum(rows, skipped), ' will be skipped, and ', sum(rows, repeated), ' read again.'),
				table(state, COLUMNS, rows, place),
			]),
		],
		async run() {
			const offsets = plan.rows().map(({topic_name, partition_id, after}) => ({topic_name, partition_id, offset: after}))
			await admin(RESET, {consumer_group_id: id, offsets})
			return `Reset the offsets of ${groupTitle(id)}`
		},
	})
}

export function resendDeadLetters(id) {
	const body = {consumer_group_id: id}
	const [plan, state] = [preview(RESEND, () => body), {}]
	const columns = [words('Topic', it => it.topic_name, {class: 'name'}), numbers('Jobs', it => it.records)]
	openDialog({
		title: `Resend the dead letters of ${groupTitle(id)}`,
		button: 'Resend',
		content: () => [
			h('p', 'Each letter with a copy goes back to its topic once. Every group reads it again.'),
			plan.view(({topics, notes}) => [
				table(state, columns, topics, it => it.topic_name, empty('No letter waits to be resent')),
				notes.map(it => notice('plain', capital(it))),
			]),
		],
		async run() {
			plan.rows()
			const {data} = await admin(RESEND, body)
			return data.is_complete ? 'Resent the dead letters' : 'Some letters still wait'
		},
	})
}

export const deleteGroup = (id, group) =>
	openDialog({
		title: `Delete ${groupTitle(id)}`,
		button: 'Delete',
		confirm: groupTitle(id),
		content: () => [membersNotice(group), h('p', 'This deletes the group and its committed offsets.')],
		async run() {
			await admin('consumer-groups:delete', {consumer_group_id: id})
			location.hash = href('groups')
			return `Deleted group ${groupTitle(id)}`
		},
	})
