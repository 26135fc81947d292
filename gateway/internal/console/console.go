// Package console embeds the web console, a client of the admin API.
//
// The files in web are ES modules that browsers run without a build step.
// See docs/operate/monitoring.md#web-console.
//
// Pages refresh about every five seconds, and throughput is the growth between two refreshes,
// including transaction markers. Searches, dry runs, bucket cost and the Policies page are
// expensive, so they refresh only with Reload.
//
// In the tier map, adjacent segments with the same tier and state are drawn as one block if a
// partition has more than 64, until the user zooms in.
//
// A record must match every field of a search. Text matches part of the key, the value, its decoded
// form or a header's value, in any case. Key and Header compare whole values. Times are looked up as
// offsets, so a search ends at a partition's first record that is not older than Until. Live tail
// adds new matches every second, and keeps the newest 200. On a busy topic it skips records, and
// shows a notice.
//
// Values with a schema ID are decoded unless the user chooses a format. JSON of up to 16 KiB is
// indented. Other text is cut at 2 KiB, and binary data appears as 256 bytes of hex, with a button
// to download all of it. Control and bidirectional characters appear as escapes such as \u{1b}.
//
// The browser derives a user's SCRAM keys itself, which needs HTTPS or localhost. The content
// security policy blocks other origins, inline scripts, framing and parsing strings as markup.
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
