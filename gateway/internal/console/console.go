// Package console embeds the web console, a client of the admin API.
//
// The files in web are ES modules that browsers run without a build step.
// See docs/operate/monitoring.md#web-console.
package console

import (
	"embed"
	"net/http"
	"path"
)

// Index is the name of the console's only HTML page.
const Index = "index.html"

// contentSecurityPolicy allows only the console's own files and API. Requiring Trusted Types while
// allowing no policy makes the browser reject every attempt to parse a string as markup.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

//go:embed web/*.html web/*.css web/*.js web/*.svg
var files embed.FS

// File returns the content of a file and adds its response headers to h.
func File(name string, h http.Header) (content []byte, ok bool) {
	content, err := files.ReadFile("web/" + name)
	if err != nil {
		return nil, false
	}
	// Package mime consults the host's tables, and browsers reject a module of the wrong type.
	types := map[string]string{".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}
	h.Set("Content-Type", types[path.Ext(name)]+"; charset=utf-8")
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
	return content, true
}
