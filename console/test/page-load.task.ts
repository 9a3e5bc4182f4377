/**
 * npm test -- console --project=page-load: prints how long each page takes to show its data in a cluster with 10,000
 * topics.
 */
import { availableParallelism } from 'node:os'
import { expect, type Page } from '@playwright/test'
import { client } from './cluster.ts'
import { test } from './fixtures.ts'
import { PAGES } from './seed.ts'

const TOPICS = 10_000
const CONCURRENCY = 40
const RUNS = 5

const topicName = (index: number): string => `topic-${String(index).padStart(5, '0')}`

/** Milliseconds from the start of the navigation until `text` is on the page. */
async function timeToText(page: Page, url: string, text: string): Promise<number> {
  await page.goto(url, { waitUntil: 'commit' })
  const shownAt = await page.waitForFunction(
    (text) => document.querySelector('main')?.textContent.includes(text) && performance.now(),
    text,
  )
  return Math.round(Number(await shownAt.jsonValue()))
}

test('page load with 10,000 topics', async ({ browser, shared }) => {
  const admin = new client.Admin({ namesrv: shared.namesrv })
  for (let first = 0; first < TOPICS; first += CONCURRENCY) {
    const topics = Array.from({ length: CONCURRENCY }, (_, i) => topicName(first + i))
    // Creating a topic is idempotent, so a batch that timed out on a busy machine is repeated.
    await expect(() => Promise.all(topics.map((topic) => admin.createTopic({ topic, queues: 4 })))).toPass()
  }
  admin.close()
  await expect.poll(async () => (await shared.api('listTopics', {})).total).toBeGreaterThan(TOPICS)

  const pages = { ...PAGES, '/topics?page=200': topicName(9_960), '/topics?q=09999': topicName(9_999) }
  console.log(`${TOPICS} topics, 3 nodes, Chromium ${browser.version()}, ${availableParallelism()} cores\n`)
  console.log(
    '| Page | Empty browser cache (ms) | Reload, median (ms) | Reload, slowest (ms) |\n| --- | --: | --: | --: |',
  )
  for (const [path, text] of Object.entries(pages)) {
    const page = await browser.newPage()
    const times = []
    for (let run = 0; run <= RUNS; run++) times.push(await timeToText(page, shared.url + path, text))
    await page.close()
    const reloads = times.slice(1).sort((a, b) => a - b)
    console.log(`| \`${path}\` | ${times[0]} | ${reloads[Math.floor(RUNS / 2)]} | ${reloads.at(-1)} |`)
  }
})
