// Package docs holds the part of the manual that nodes serve.
package docs

import _ "embed"

// OpenAPI describes the routes of the HTTP API. `make openapi` writes its file.
//
//go:embed openapi.json
var OpenAPI string
