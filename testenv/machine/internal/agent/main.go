// Command agent runs in the guest, and serves the tests over HTTP/2 on a virtio serial port.
//
// POST /run runs the body with bash and returns its output, with status 500 if it fails.
// POST /dial?address=HOST:PORT connects the bodies of the request and the response to that address.
package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
)

func main() {
	file, err := os.OpenFile(os.Args[1], os.O_RDWR, 0)
	if err != nil {
		log.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /run", run)
	mux.HandleFunc("POST /dial", dial)
	server := http.Server{Handler: mux, Protocols: new(http.Protocols)}
	server.Protocols.SetUnencryptedHTTP2(true)
	only := make(listener, 1)
	only <- port{file}
	log.Fatal(server.Serve(only))
}

func run(w http.ResponseWriter, r *http.Request) {
	script, err := io.ReadAll(r.Body)
	if err != nil {
		return // the host has gone
	}
	// Subshells and functions inherit the trap, which names the command that failed.
	const trap = `trap 'echo "failed: $BASH_COMMAND" >&2' ERR; `
	out, err := exec.CommandContext(r.Context(), "bash", "-Eeuo", "pipefail", "-c", trap+string(script)).CombinedOutput()
	if err != nil {
		w.WriteHeader(http.StatusInternalServerError)
		out = fmt.Appendln(out, err)
	}
	_, _ = w.Write(out) // nobody is left to tell
}

func dial(w http.ResponseWriter, r *http.Request) {
	conn, err := new(net.Dialer).DialContext(r.Context(), "tcp", r.URL.Query().Get("address"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	// An error in either direction ends the connection, which is how the client learns of it.
	go func() {
		_, _ = io.Copy(conn, r.Body)
		_ = conn.Close()
	}()
	response, buffer := http.NewResponseController(w), make([]byte, 64<<10)
	for response.Flush() == nil && err == nil {
		var n int
		n, err = conn.Read(buffer)
		_, _ = w.Write(buffer[:n])
	}
}

// port is the serial port as a connection.
type port struct{ *os.File }

func (p port) LocalAddr() net.Addr  { return &net.UnixAddr{Name: p.Name()} }
func (p port) RemoteAddr() net.Addr { return p.LocalAddr() }

// listener accepts the connections that are sent to it.
type listener chan net.Conn

func (l listener) Accept() (net.Conn, error) { return <-l, nil }
func (listener) Close() error                { return nil }
func (listener) Addr() net.Addr              { return &net.UnixAddr{} }
