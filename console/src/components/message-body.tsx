/**
 * Shows a message body. Its content is untrusted: it is rendered only as text nodes, never as markup or links, and
 * the amount that is rendered is bounded.
 */
import { ActionIcon, Group, SegmentedControl, Text } from '@mantine/core'
import { Download } from 'lucide-react'
import { useMemo, useState, type ReactNode } from 'react'
import type { Message } from '../api.ts'
import { bytes } from '../format.ts'
import { t } from '../i18n/index.ts'
import { useUrlState } from '../url-state.ts'
import { highlighted } from './highlight.tsx'
import { CopyIcon } from './page.tsx'
import { Protobuf, useSchema } from './protobuf.tsx'
import { Warning } from './states.tsx'

const MAX_TEXT_BYTES = 65_536
const MAX_HEX_BYTES = 16_384
const MAX_INDENT_LEVELS = 32

const bytesOf = ({ body, bodyEncoding }: Message): Uint8Array<ArrayBuffer> =>
  bodyEncoding === 'utf8' ? new TextEncoder().encode(body) : Uint8Array.from(atob(body), (one) => one.charCodeAt(0))

const hex = (value: number, digits: number): string => value.toString(16).padStart(digits, '0')

function hexDump(data: Uint8Array): string {
  const lines = []
  for (let start = 0; start < data.length; start += 16) {
    const row = [...data.subarray(start, start + 16)]
    const codes = row.map((byte) => hex(byte, 2)).join(' ')
    const text = row.map((byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : '.')).join('')
    lines.push(`${hex(start, 8)}  ${codes.padEnd(47)}  ${text}`)
  }
  return lines.join('\n')
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

/** Indents JSON token by token. Parsing and printing it would round 64-bit integers and drop duplicate keys. */
function highlightJson(json: string, search = ''): ReactNode[] {
  const tokens = json.match(/"(?:[^"\\]|\\.)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g) ?? []
  let depth = 0
  const newline = (): string => `\n${'  '.repeat(Math.min(depth, MAX_INDENT_LEVELS))}`
  return tokens.map((token, index) => {
    if (token === '{' || token === '[') {
      depth += 1
      return token + newline()
    }
    if (token === '}' || token === ']') {
      depth -= 1
      return newline() + token
    }
    if (token === ',') return token + newline()
    if (token === ':') return ': '
    const kind = tokens[index + 1] === ':' ? 'key' : token.startsWith('"') ? 'string' : 'literal'
    return (
      <span key={index} data-token={kind}>
        {highlighted(token, search)}
      </span>
    )
  })
}

function download(name: string, data: Uint8Array<ArrayBuffer>): void {
  const href = URL.createObjectURL(new Blob([data], { type: 'application/octet-stream' }))
  Object.assign(document.createElement('a'), { href, download: name }).click()
  URL.revokeObjectURL(href)
}

export function MessageBody({ message }: { readonly message: Message }) {
  const data = useMemo(() => bytesOf(message), [message])
  const isText = message.bodyEncoding === 'utf8'
  const canBeJson = useMemo(() => isText && isJson(message.body), [isText, message])
  const schema = useSchema(message.topic)
  const hasSchema = schema[0].files.length > 0
  const [view, setView] = useState<string>(canBeJson ? 'json' : hasSchema ? 'protobuf' : isText ? 'text' : 'hex')
  const search = useUrlState().get('text')
  const limit = view === 'hex' ? MAX_HEX_BYTES : MAX_TEXT_BYTES
  const content = useMemo(() => {
    if (view === 'protobuf') return null
    const start = data.subarray(0, limit)
    if (view === 'hex') return hexDump(start)
    const text = new TextDecoder().decode(start)
    return view === 'json' ? highlightJson(text, search) : highlighted(text, search)
  }, [data, limit, view, search])
  const show = (text: ReactNode, isCut: boolean) => (
    <div>
      <pre className="body" data-view={view} tabIndex={0}>
        {text}
      </pre>
      {isCut && (
        <Text size="xs" c="dimmed" mt={6}>
          {t('Showing the first {size}. Download the body to see all of it.', { size: bytes(limit) })}
        </Text>
      )}
    </div>
  )
  return (
    <section aria-label={t('Body')}>
      <Group justify="space-between" mb="xs">
        <SegmentedControl
          size="xs"
          value={view}
          onChange={setView}
          data={[
            { value: 'json', label: 'JSON', disabled: !canBeJson },
            { value: 'text', label: t('Text') },
            { value: 'hex', label: t('Hex') },
            { value: 'protobuf', label: 'Protobuf' },
          ]}
        />
        <Group gap={6}>
          <Text size="xs" c="dimmed">
            {bytes(message.bodyBytes)}
          </Text>
          {isText && <CopyIcon text={message.body} label={t('Copy the body')} />}
          <ActionIcon
            variant="subtle"
            color="gray"
            size="sm"
            aria-label={t('Download the body')}
            title={t('Download the body')}
            onClick={() => download(`${message.offsetMessageId}.bin`, data)}
          >
            <Download size={14} />
          </ActionIcon>
        </Group>
      </Group>
      {message.bodyError !== null && (
        <Warning title={t('The body cannot be decompressed')}>{message.bodyError}</Warning>
      )}
      {view === 'protobuf' ? (
        <Protobuf state={schema} body={data} maxLength={limit}>
          {(json) => show(highlightJson(json), json.length >= limit)}
        </Protobuf>
      ) : (
        show(content, data.length > limit)
      )}
    </section>
  )
}
