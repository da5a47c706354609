// Shows records: a line for each, which opens to its whole key, value and headers.

import { decode, hex, jsonLines } from './bytes.js';
import { act, h } from './dom.js';
import { contains, dateTime, size, whole } from './text.js';
import { muted, notice } from './widgets.js';

/** The most characters of a key or value in a line, and in an open record. */
const PREVIEW_MAX = 200;
const SHOWN_MAX = 65536;
const HEADERS_MAX = 100;
/** The API's tail follows at most this many partitions, and the console reads no more at once. */
export const PARTITIONS_MAX = 64;
/** A list keeps records of at most this weight in all. */
const KEPT_BYTES_MAX = 32 << 20;
const HEADER_BYTES = 64;

/** About how many bytes of memory a record of the API's format binary takes. */
export const weigh = ({ key, value, headers }) =>
  (headers ?? []).reduce(
    (sum, it) => sum + HEADER_BYTES + it.name.length + (it.value?.length ?? 0),
    (key?.length ?? 0) + (value?.length ?? 0),
  );

/** Decodes a record of the API's format binary. */
export const decodeRecord = (it) => ({
  ...it,
  weight: weigh(it),
  key: decode(it.key),
  value: decode(it.value),
  headers: (it.headers ?? []).map(({ name, value }) => ({ name, value: decode(value) })),
});

/** The first records that fit into a list of `most`, and at least one. */
export function fitting(records, most) {
  let bytes = 0;
  return records.slice(0, most).filter((it, nth) => (bytes += it.weight) <= KEPT_BYTES_MAX || !nth);
}

/** The record remembers the answer, because the tail asks again at each drawing. */
export function passes(record, filter) {
  if (filter && record.filter !== filter) {
    const { key, value, headers } = record;
    const texts = [key?.text, value?.text, ...headers.flatMap((it) => [it.name, it.value?.text])];
    Object.assign(record, { filter, isMatch: texts.some((it) => it != null && contains(it, filter)) });
  }
  return !filter || record.isMatch;
}

/** The partitions that the viewer has chosen: one, or as many as possible. */
export const chosen = (all, index) =>
  index === '' ? all.slice(0, PARTITIONS_MAX) : all.filter((it) => it.index === Number(index));

export const partitionBox = (props, count) =>
  h('input.short', {
    type: 'number',
    min: 0,
    max: count - 1,
    placeholder: count > PARTITIONS_MAX ? `0–${PARTITIONS_MAX - 1}` : 'All',
    ...props,
  });

export const partitionsNotice = (index, count) =>
  index === '' &&
  count > PARTITIONS_MAX &&
  notice(
    'plain',
    `This reads the first ${PARTITIONS_MAX} of ${whole(count)} partitions. Enter a partition to read another.`,
  );

function preview(data, most = PREVIEW_MAX) {
  if (!data?.size) return h('span.muted', h('i', data ? 'empty' : 'null'));
  if (data.text == null) return [muted('hex '), hex(data.bytes.subarray(0, most / 3)), data.size > most / 3 && '…'];
  return [data.text.slice(0, most), data.text.length > most && '…'];
}

function block(title, data) {
  const fits = data?.text && data.text.length <= SHOWN_MAX;
  const json = fits && jsonLines(data.text);
  const kind = !data ? '' : `${json ? 'JSON' : data.text == null ? 'binary' : 'text'} · ${size(data.size)}`;
  const text = data?.text && data.text.slice(0, SHOWN_MAX) + (fits ? '' : '…');
  const lines = json || (text ? text.split('\n') : [preview(data, SHOWN_MAX)]);
  return [
    h('h3', title, ' ', muted(kind)),
    h(
      'pre',
      lines.map((it, nth) => [nth > 0 && h('br'), it]),
    ),
  ];
}

function body({ key, value, headers }) {
  const name = (text) => h('strong', preview({ size: text.length, text }));
  const header = (it) => h('div', name(it.name), ': ', preview(it.value, SHOWN_MAX / 16));
  return h(
    'div.record-body',
    h('div', block('Value', value)),
    h(
      'div',
      block('Key', key),
      headers.length > 0 && [
        h('h3', 'Headers ', muted(whole(headers.length))),
        h('pre', headers.slice(0, HEADERS_MAX).map(header), headers.length > HEADERS_MAX && '…'),
      ],
    ),
  );
}

function row(it) {
  const time = dateTime(it.timestamp);
  return h(
    'details.record',
    { key: `${it.partition} ${it.offset}`, ontoggle: act((event) => (it.body = event.target.open && body(it))) },
    h(
      'summary',
      h('span.muted', time),
      h('span.number', it.partition),
      h('span.number', whole(it.offset)),
      h('span.key', preview(it.key)),
      h('span.value', preview(it.value)),
    ),
    it.body,
  );
}

export const recordList = (records) =>
  h(
    'div.records',
    h(
      'div.record-titles',
      h('span', 'Time'),
      h('span.number', 'Partition'),
      h('span.number', 'Offset'),
      h('span.key', 'Key'),
      h('span.value', 'Value'),
    ),
    records.map(row),
  );
