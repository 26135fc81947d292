package faultproxy

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"regexp"
	"strings"
	"time"
)

// body returns the request body to forward.
func (p *Proxy) body(r *http.Request, rule Rule) io.ReadCloser {
	half := func(then func() error) io.ReadCloser {
		return &halfBody{Reader: io.LimitReader(r.Body, r.ContentLength/2), Closer: r.Body, then: then}
	}
	switch {
	case r.ContentLength == 0:
		return http.NoBody
	case rule.Action == CutRequest:
		return half(func() error { return errCut })
	case rule.Action == StallRequest:
		return half(func() error {
			p.wait(r, 0)
			return errCut
		})
	case rule.Action == FlipRequest:
		return &flipped{ReadCloser: r.Body, at: r.ContentLength / 2}
	case rule.Action == Bandwidth:
		return struct {
			io.Reader
			io.Closer
		}{p.slowly(r.Body, r, rule.Rate), r.Body}
	}
	return r.Body
}

// errCut breaks the connection to the server in the middle of a body.
var errCut = errors.New("faultproxy: cut")

// halfBody calls then after half of a body has been read.
type halfBody struct {
	io.Reader
	io.Closer
	then func() error
}

func (c *halfBody) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	if errors.Is(err, io.EOF) {
		err = c.then()
	}
	return n, err
}

// flipped is a body with one corrupt bit.
type flipped struct {
	io.ReadCloser
	at int64 // bytes before the corrupt one
}

func (f *flipped) Read(b []byte) (int, error) {
	n, err := f.ReadCloser.Read(b)
	if f.at >= 0 && f.at < int64(n) {
		b[f.at] ^= 1
	}
	f.at -= int64(n)
	return n, err
}

// slow limits the rate of a reader.
type slow struct {
	io.Reader
	p    *Proxy
	r    *http.Request
	rate int
	left int // bytes that the current tick still allows
	tick time.Time
}

// slowTick is the interval at which a slow body delivers bytes.
const slowTick = 10 * time.Millisecond

func (p *Proxy) slowly(body io.Reader, r *http.Request, rate int) io.Reader {
	return &slow{body, p, r, rate, 0, time.Now()}
}

func (s *slow) Read(b []byte) (int, error) {
	if s.left == 0 {
		s.p.wait(s.r, max(time.Until(s.tick.Add(slowTick)), 1)) // zero would wait indefinitely
		s.tick, s.left = time.Now(), max(1, s.rate*int(slowTick/time.Millisecond)/1000)
	}
	if err := s.r.Context().Err(); err != nil {
		return 0, err
	}
	n, err := s.Reader.Read(b[:min(len(b), s.left)])
	s.left -= n
	return n, err
}

// strip removes the headers that begin with one of the prefixes, in any case.
func strip(h http.Header, prefixes []string) {
	for name := range h {
		for _, p := range prefixes {
			if strings.HasPrefix(strings.ToLower(name), strings.ToLower(p)) {
				delete(h, name)
			}
		}
	}
}

func rewrites(a Action) bool {
	return a == ListNoToken || a == ListSameToken || a == ListDropKey || a == ListOld
}

var (
	token     = regexp.MustCompile(`<NextContinuationToken>[^<]*</NextContinuationToken>`)
	truncated = regexp.MustCompile(`<IsTruncated>[^<]*</IsTruncated>`)
	written   = regexp.MustCompile(`<LastModified>([^<]*)</LastModified>`)
	entry     = regexp.MustCompile(`(?s)<(Contents|CommonPrefixes)>.*?</(Contents|CommonPrefixes)>`)
)

// rewrite alters a listing to simulate a faulty store.
func rewrite(b []byte, a Action) []byte {
	const more = "<IsTruncated>true</IsTruncated>"
	if a == ListDropKey {
		if at := entry.FindIndex(b); at != nil {
			return append(bytes.Clone(b[:at[0]]), b[at[1]:]...)
		}
		return b
	}
	if a == ListOld {
		return b
	}
	next := more
	if a == ListSameToken {
		next += "<NextContinuationToken>again</NextContinuationToken>"
	}
	return truncated.ReplaceAll(token.ReplaceAll(b, nil), []byte(next))
}

// aged moves every modification time in a listing back.
func aged(b []byte, by time.Duration) []byte {
	if by == 0 {
		return b
	}
	return written.ReplaceAllFunc(b, func(m []byte) []byte {
		at, err := time.Parse(time.RFC3339, string(written.FindSubmatch(m)[1]))
		if err != nil {
			return m
		}
		return []byte("<LastModified>" + at.Add(-by).UTC().Format("2006-01-02T15:04:05.000Z") + "</LastModified>")
	})
}

// Class is a request's billing category.
type Class string

// The classes.
const (
	Put       Class = "put"
	Get       Class = "get"
	Head      Class = "head"
	List      Class = "list"
	Delete    Class = "delete"
	Multipart Class = "multipart" // everything of an upload in parts
	Other     Class = "other"
)

// Class returns what kind of request it was.
func (s Seen) Class() Class {
	has := func(parts ...string) bool {
		for _, part := range parts {
			if strings.Contains("&"+s.Query, "&"+part) {
				return true
			}
		}
		return false
	}
	switch {
	case has("uploads", "uploadId=", "partNumber="):
		return Multipart
	case s.Method == http.MethodGet && has("list-type", "prefix=", "delimiter="):
		return List
	case s.Method == http.MethodDelete, s.Method == http.MethodPost && has("delete"):
		return Delete
	case s.Method == http.MethodPut:
		return Put
	case s.Method == http.MethodGet:
		return Get
	case s.Method == http.MethodHead:
		return Head
	}
	return Other
}

// Count returns the number of requests of each class since the last Clear.
func (p *Proxy) Count() map[Class]int {
	out := map[Class]int{}
	for _, s := range p.Seen() {
		out[s.Class()]++
	}
	return out
}
