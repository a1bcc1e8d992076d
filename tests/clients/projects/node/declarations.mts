// Compiles only if the declarations match the source. The test copies the source into this folder.
import * as declared from 'gavel-sidecar-client'
import * as declaredFake from 'gavel-sidecar-client/fake'
import * as source from './gavel.mjs'
import * as sourceFake from './gavel_fake.mjs'

export const implemented: declared.Gavel = new source.Gavel()
export const members: Record<keyof source.Gavel, unknown> = new declared.Gavel()
export const classes: Record<keyof typeof source, unknown> = declared
export const implementedFake: declaredFake.FakeGavel = new sourceFake.FakeGavel()
export const fakeMembers: Record<keyof sourceFake.FakeGavel, unknown> = new declaredFake.FakeGavel()
