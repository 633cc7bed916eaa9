// Package helm embeds the schema of the chart's values, so that a values file can be checked without Helm.
package helm

import _ "embed" // for the schema

// Schema is the JSON Schema of the chart's values.
//
//go:embed slimfaas/values.schema.json
var Schema []byte
