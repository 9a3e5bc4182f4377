/** Decodes a body as Protobuf. The schema of a topic stays in this browser, and never reaches the server. */
import { Button, FileButton, Group, NativeSelect, Stack, Text } from '@mantine/core'
import { useLocalStorage } from '@mantine/hooks'
import { Upload } from 'lucide-react'
import { useEffect, useState, type ReactNode } from 'react'
import { bytes, visible } from '../format.ts'
import { t } from '../i18n/index.ts'
import type { Decoded, Job, Schema } from '../protobuf-worker.ts'
import { Warning } from './states.tsx'

const SCHEMA_BYTES_MAX = 512 * 1024
const TIMEOUT_MS = 10_000

/** An empty list of files means that the topic has no schema. */
export const useSchema = (topic: string) =>
  useLocalStorage<Schema>({ key: `raftmq-protobuf:${topic}`, defaultValue: NO_SCHEMA, getInitialValueInEffect: false })

const NO_SCHEMA: Schema = { files: [] }

/** Undefined until the worker has responded for this schema. */
function useDecoded(schema: Schema, body: Uint8Array, maxLength: number): Decoded | undefined {
  const [result, setResult] = useState<{ readonly schema: Schema; readonly decoded: Decoded }>()
  useEffect(() => {
    if (schema.files.length === 0) return undefined
    const worker = new Worker(new URL('../protobuf-worker.ts', import.meta.url), { type: 'module' })
    const end = (): void => {
      clearTimeout(timer)
      worker.terminate()
    }
    const finish = (decoded: Decoded): void => {
      end()
      setResult({ schema, decoded })
    }
    const timer = setTimeout(() => finish({ types: [], error: t('Decoding took too long.') }), TIMEOUT_MS)
    worker.addEventListener('message', ({ data }: MessageEvent<Decoded>) => finish(data))
    worker.addEventListener('error', () => finish({ types: [], error: t('The decoder failed to start.') }))
    worker.postMessage({ ...schema, body, maxLength } satisfies Job, [])
    return end
  }, [schema, body, maxLength])
  return result?.schema === schema ? result.decoded : undefined
}

interface ProtobufProps {
  readonly state: ReturnType<typeof useSchema>
  readonly body: Uint8Array
  readonly maxLength: number
  readonly children: (json: string) => ReactNode
}

export function Protobuf({ state: [schema, setSchema], body, maxLength, children }: ProtobufProps) {
  const decoded = useDecoded(schema, body, maxLength)
  const [isTooLarge, setTooLarge] = useState(false)
  /** Replaces the file input after each use, because it ignores a selection that equals the previous one. */
  const [uploads, setUploads] = useState(0)
  async function upload(selected: readonly File[]): Promise<void> {
    const size = selected.reduce((sum, file) => sum + file.size, 0)
    setTooLarge(size > SCHEMA_BYTES_MAX)
    if (selected.length > 0 && size <= SCHEMA_BYTES_MAX) {
      setSchema({
        files: await Promise.all(selected.map(async (file) => ({ name: file.name, text: await file.text() }))),
      })
    }
    setUploads(uploads + 1)
  }
  const hasSchema = schema.files.length > 0
  return (
    <Stack gap="xs">
      <Group gap="xs" wrap="nowrap">
        <FileButton key={uploads} multiple accept=".proto" onChange={(files) => void upload(files)}>
          {(props) => (
            <Button {...props} variant="default" size="xs" flex="none" leftSection={<Upload size={14} />}>
              {t('Upload schema')}
            </Button>
          )}
        </FileButton>
        {hasSchema ? (
          <>
            <NativeSelect
              size="xs"
              flex={1}
              aria-label={t('Message type')}
              data={[...(decoded?.types ?? [])]}
              value={schema.type ?? decoded?.types[0] ?? ''}
              onChange={(event) => setSchema({ files: schema.files, type: event.currentTarget.value })}
            />
            <Button variant="default" size="xs" onClick={() => setSchema(NO_SCHEMA)}>
              {t('Remove schema')}
            </Button>
          </>
        ) : (
          <Text size="xs" c="dimmed">
            {t('Select a .proto file and those that it imports. This browser keeps them for the topic.')}
          </Text>
        )}
      </Group>
      {isTooLarge && <Warning>{t('The files exceed {size}.', { size: bytes(SCHEMA_BYTES_MAX) })}</Warning>}
      {decoded?.error !== undefined && (
        <Warning title={t('The body cannot be decoded')}>{visible(decoded.error)}</Warning>
      )}
      {decoded?.json !== undefined && children(decoded.json)}
    </Stack>
  )
}
