// Playwright requires a destructuring pattern as the first parameter of a fixture.
/* oxlint-disable no-empty-pattern */
import { test as base, expect, type Locator, type Page } from '@playwright/test'
import { TestCluster } from './cluster.ts'
import { seed } from './seed.ts'

interface TestFixtures {
  /** A cluster that the test starts, and may break. */
  readonly own: TestCluster
  readonly guard: void
}

export const test = base.extend<TestFixtures, { readonly shared: TestCluster }>({
  /** Three nodes with the sample data of `seed`. */
  shared: [
    async ({}, use) => {
      const cluster = new TestCluster()
      try {
        await cluster.up()
        const closeClients = await seed(cluster)
        await use(cluster)
        await closeClients()
      } finally {
        await cluster.stop()
      }
    },
    { scope: 'worker', timeout: 240_000 },
  ],
  own: async ({ page }, use) => {
    const cluster = new TestCluster()
    await use(cluster)
    // An open page would log an error for each file that it is still loading, which fails the guard.
    await page.close()
    await cluster.stop()
  },
  /** Fails any test whose page logs an error, violates the content security policy or contacts another host. */
  guard: [
    async ({ page }, use) => {
      const problems: string[] = []
      page.on('pageerror', (error) => problems.push(`uncaught: ${error.message}`))
      page.on('dialog', (dialog) => (problems.push(`dialog: ${dialog.message()}`), void dialog.dismiss()))
      page.on('request', (request) => {
        if (!/^(blob:)?http:\/\/127\.0\.0\.1:|^data:/.test(request.url())) problems.push(`request: ${request.url()}`)
      })
      page.on('console', (message) => {
        // The browser logs each error response. Those of the API are expected, and the page shows them.
        const isApiError = message.text().startsWith('Failed to load') && message.location().url.includes('/api/v1/')
        if (message.type() === 'error' && !isApiError) problems.push(`console: ${message.text()}`)
      })
      await page.addInitScript(() =>
        addEventListener('securitypolicyviolation', (event) => console.error(`CSP: ${event.violatedDirective}`)),
      )
      await use()
      expect(problems).toEqual([])
    },
    { auto: true },
  ],
})

export const button = (scope: Page | Locator, name: string): Locator => scope.getByRole('button', { name, exact: true })

export const row = (page: Page | Locator, text: string): Locator => page.getByRole('row').filter({ hasText: text })

/** The value of a headline number. */
export const stat = (scope: Page | Locator, name: string): Locator =>
  scope.getByRole('group', { name, exact: true }).locator('strong')

/** Opens the dialog of a button, fills in its fields by label, submits it and waits for it to close. */
export async function act(page: Page, opener: Locator | string, fields: Record<string, string> = {}): Promise<void> {
  await (typeof opener === 'string' ? button(page, opener) : opener).click()
  const dialog = page.getByRole('dialog')
  for (const [label, value] of Object.entries(fields)) {
    const field = dialog.getByLabel(new RegExp(`^${label}`)).first()
    if (await field.evaluate((element) => element instanceof HTMLSelectElement)) await field.selectOption(value)
    else await field.fill(value)
  }
  await dialog.locator('[type=submit]').click()
  await expect(dialog).toBeHidden()
}
