// Compiles only if the declarations match the source. The test copies gavel.mjs to source.mjs.
import * as declared from 'gavel-sidecar-client'
import * as source from './source.mjs'

export const implemented: declared.Gavel = new source.Gavel()
export const members: Record<keyof source.Gavel, unknown> = new declared.Gavel()
export const classes: Record<keyof typeof source, unknown> = declared
