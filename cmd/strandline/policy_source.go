package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/strandline-io/strandline/wasm"
)

// fetchTime is the timeout for downloading a module.
const fetchTime = time.Minute

// maxSignature is a generous limit for a base64 signature.
const maxSignature = 1 << 10

// pushed reads a module and its optional signature from a file or an HTTPS URL. A download must
// match the pinned digest, or the server's owner could decide which records are deleted.
func pushed(ctx context.Context, h *http.Client, source, pin string) (module []byte, signature string, err error) {
	if pin != "" && !strings.HasPrefix(pin, "sha256:") {
		pin = "sha256:" + pin
	}
	switch {
	case strings.HasPrefix(source, "http://"):
		return nil, "", usageError{fmt.Errorf("%s: modules cannot be downloaded over plain HTTP; use an https URL", source)}
	case !strings.HasPrefix(source, "https://"):
		module, signature, err = readSigned(source)
	case pin == "":
		return nil, "", usageError{fmt.Errorf("%s: a URL requires --sha256 with the module's digest, which `strandline policy inspect FILE` prints", source)}
	default:
		var raw []byte
		if module, err = fetch(ctx, h, source, wasm.MaxModule); err != nil {
			return nil, "", err
		}
		raw, err = fetch(ctx, h, source+".sig", maxSignature)
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		signature = string(raw)
	}
	if got := wasm.DigestOf(module); err == nil && pin != "" && got != strings.ToLower(pin) {
		return nil, "", fmt.Errorf("%s has the digest %s, not %s: nothing was pushed", source, got, pin)
	}
	return module, strings.TrimSpace(signature), err
}

// readSigned reads a module file and its signature, which is empty if there is none.
func readSigned(name string) (module []byte, signature string, err error) {
	if module, err = readModule(name); err != nil {
		return nil, "", err
	}
	raw, err := readAtMost(name+".sig", maxSignature)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return module, string(raw), err
}

// maxConfigFile leaves room for the white space that the limit on a policy's settings does not count.
const maxConfigFile = 4 << 20

// readAtMost reads a file, which may be a pipe, unless it exceeds a limit.
func readAtMost(name string, limit int64) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(io.LimitReader(file, limit+1))
	if int64(len(content)) > limit {
		err = fmt.Errorf("%s is larger than %s", name, humanBytes(limit))
	}
	return content, errors.Join(err, file.Close())
}

// fetch downloads a resource of limited size. It returns fs.ErrNotExist for a missing one.
func fetch(ctx context.Context, h *http.Client, url string, limit int64) (body []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTime)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, usageError{err}
	}
	only := *h
	only.CheckRedirect = func(r *http.Request, via []*http.Request) error {
		if r.URL.Scheme != "https" || len(via) > 5 {
			return fmt.Errorf("%s redirects to %s: only https redirects are allowed, at most 5 in a row", url, r.URL)
		}
		return nil
	}
	resp, err := only.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	switch {
	case resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusGone:
		return nil, fmt.Errorf("%s: %w", url, fs.ErrNotExist)
	case resp.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("%s: %s", url, resp.Status)
	}
	body, err = io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if err == nil && int64(len(body)) > limit {
		err = fmt.Errorf("%s is larger than %s", url, humanBytes(limit))
	}
	return body, err
}
