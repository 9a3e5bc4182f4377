// TypeDoc plugin: names each entry point after its import specifier instead of its source path.
import { Converter } from 'typedoc'

export function load(app) {
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
    for (const module of project.children) module.name = module.name === 'index' ? 'raftmq' : `raftmq/${module.name}`
  })
}
