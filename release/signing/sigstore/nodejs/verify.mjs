// Usage: verify.mjs KEY BUNDLE [FILE]. Verifies a key-signed bundle with sigstore-js.
// The key is looked up by its hint. No transparency log entry or timestamp is required.
import { createHash, createPublicKey } from 'node:crypto'
import { readFileSync } from 'node:fs'

import { assertBundleLatest, bundleFromJSON } from '@sigstore/bundle'
import { Verifier, toSignedEntity, toTrustMaterial } from '@sigstore/verify'

const NOTHING = { certificateAuthorities: [], timestampAuthorities: [], tlogs: [], ctlogs: [] }

const [keyPath, bundlePath, filePath] = process.argv.slice(2)
const der = createPublicKey(readFileSync(keyPath)).export({ type: 'spki', format: 'der' })
const hint = createHash('sha256').update(der).digest('base64')

try {
  const bundle = bundleFromJSON(JSON.parse(readFileSync(bundlePath)))
  assertBundleLatest(bundle)
  const file = filePath === undefined ? undefined : readFileSync(filePath)
  const trust = toTrustMaterial(NOTHING, { [hint]: { rawBytes: der } })
  const options = { tlogThreshold: 0, ctlogThreshold: 0, timestampThreshold: 0 }
  new Verifier(trust, options).verify(toSignedEntity(bundle, file))
  console.log(`verified ${bundle.content.$case}`)
} catch (error) {
  console.log(`refused ${error.code ?? error.name}: ${error.message}`)
  process.exitCode = 1
}
