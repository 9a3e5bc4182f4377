import { Converter } from 'typedoc'
import { MemberRouter } from 'typedoc-plugin-markdown'

const SPECIFIERS = { index: 'raftmq', client: '@raftmq/client', raft: 'raftmq/raft' }

/** VitePress would treat the page of Raft's `Index` type as the index of its directory. */
class SiteRouter extends MemberRouter {
  getIdealBaseName(reflection) {
    return super.getIdealBaseName(reflection).replace(/\/Index$/, '/Index-type')
  }
}

export function load(app) {
  app.renderer.defineRouter('site', SiteRouter)
  // Name each entry point after its import specifier instead of its source path.
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
    for (const module of project.children) module.name = SPECIFIERS[module.name]
  })
}
