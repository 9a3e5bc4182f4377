/** Searches the audit log by the words that the page shows. Only the browser knows those, so it reads the log. */
import { keepPreviousData, useQuery, type UseQueryResult } from '@tanstack/react-query'
import { hasWords, searchWords } from '../../../src/domain/contracts/audit.ts'
import { call, isDenied, useApi, type AuditEntry, type Input, type Output } from '../api.ts'
import { dateTime } from '../format.ts'
import { t, useLanguage } from '../i18n/index.ts'
import { auditTexts } from './audit-sentences.tsx'

type Page = Output<'listAudit'>

const POLL_MS = 5_000
const PAGE_SIZE = 50
const READ_SIZE = 200

export const outcomeLabel = (outcome: AuditEntry['outcome']): string =>
  ({ succeeded: t('Succeeded'), failed: t('Failed'), denied: t('Denied'), unknown: t('Unknown') })[outcome]

function textsOf(entry: AuditEntry): string[] {
  const { atMs, broker, node, user, userVerified, address, outcome, error, action, summary, input } = entry
  const change = auditTexts(entry)
  const who = user === null ? [t('Anonymous')] : userVerified ? [user] : [user, t('Not verified')]
  // Chinese is typed without the spaces that set off a name.
  const unspaced = change.map((text) => text.replaceAll(' ', ''))
  const shown = [dateTime(atMs), `${broker} · ${node}`, ...who, address, ...change, outcomeLabel(outcome), error ?? '']
  return [...shown, ...unspaced, action, summary, input]
}

/** The brokers bound the log, and with it the requests. */
async function matches({ search = '', ...input }: Input<'listAudit'>, signal: AbortSignal): Promise<Page> {
  const words = searchWords(search)
  const items: AuditEntry[] = []
  const unavailable = new Set<string>()
  for (let cursor: string | null | undefined = input.cursor; cursor !== null && items.length <= PAGE_SIZE;) {
    const page: Page = await call('listAudit', { ...input, cursor, limit: READ_SIZE }, signal)
    items.push(...page.items.filter((entry) => hasWords(textsOf(entry), words)))
    for (const broker of page.unavailable) unavailable.add(broker)
    cursor = page.cursor
  }
  const last = items.length > PAGE_SIZE ? items[PAGE_SIZE - 1] : undefined
  return { items: items.slice(0, PAGE_SIZE), cursor: last?.id ?? null, unavailable: [...unavailable] }
}

export function useAuditPage(input: Input<'listAudit'>): UseQueryResult<Page> {
  const head = useApi('listAudit', { ...input, search: '', limit: PAGE_SIZE }, { pollMs: POLL_MS })
  const search = useQuery({
    // A search may read the whole log, so it is repeated only when the log has changed.
    queryKey: [
      'audit',
      useLanguage(),
      input,
      head.data?.items.map(({ id }) => id),
      head.data?.unavailable,
      head.isError,
    ],
    queryFn: ({ signal }) => matches(input, signal),
    enabled: Boolean(input.search) && head.data !== undefined,
    placeholderData: keepPreviousData,
    refetchInterval: ({ state: { error } }) => error !== null && !isDenied(error) && POLL_MS,
    refetchOnWindowFocus: false,
  })
  if (!input.search || head.data === undefined) return head
  return search
}
