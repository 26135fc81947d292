package wasm

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/plugins"
)

// Child compiles in a subprocess with resource limits. A module of a few kilobytes can keep the
// compiler busy indefinitely, and a context cannot interrupt it.
type Child struct {
	// Command is the program and its arguments, to which the output directory is appended. The program
	// must call CompileChild with its standard input.
	Command []string
	// Resource limits. The defaults are 20 s of CPU time, 2 GiB of additional memory and 5 minutes,
	// or 30 s on systems other than Linux, where only Time is enforced.
	Time   time.Duration
	CPU    time.Duration
	Memory int64
}

// Compile implements Compiler.
func (c Child) Compile(parent context.Context, codeDir string, module []byte) error {
	c.Time, c.CPU, c.Memory = cmp.Or(c.Time, compileTime), cmp.Or(c.CPU, 20*time.Second), cmp.Or(c.Memory, 2<<30)
	ctx, cancel := context.WithTimeout(parent, c.Time)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.Command[0], append(c.Command[1:len(c.Command):len(c.Command)], codeDir)...)
	cmd.Env = []string{"GOMAXPROCS=1", "GOTRACEBACK=none"} // inherit no credentials or settings
	cmd.WaitDelay = time.Second
	var lastLine bytes.Buffer
	cmd.Stderr = &lastLine
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the policy compiler %s: %w", c.Command[0], err)
	}
	// The pipe stays open until Wait, because EOF signals the child that its parent has died.
	_, writeErr := in.Write(append(compileRequest{uint32(len(module)), uint32(c.CPU / time.Second), uint32(c.Memory >> 20)}.header(), module...))
	err = cmd.Wait()
	if err == nil {
		return writeErr
	}
	state := cmd.ProcessState
	switch text := lastLine.String(); {
	case parent.Err() != nil:
		return plugins.Fail(plugins.Busy, "policy compilation was cancelled: %w", context.Cause(parent))
	case ctx.Err() != nil:
		return plugins.Fail(plugins.Compile, "policy compilation took more than %v", c.Time)
	case !state.Exited() && state.UserTime()+state.SystemTime() > c.CPU/2: // the kernel's clocks do not agree to the millisecond
		return plugins.Fail(plugins.Compile, "policy compilation took more than %v of CPU time", c.CPU)
	case lackedMemory(text):
		return plugins.Fail(plugins.Compile, "policy compilation took more than %d MiB of memory", c.Memory>>20)
	default:
		return plugins.Fail(plugins.Compile, "%s (%w)", plain([]byte(strings.TrimSpace(text)), 512), err)
	}
}

// lackedMemory reports whether a child's output shows that it has reached its limit of address space. The stack of a
// new thread counts towards that too.
func lackedMemory(output string) bool {
	signs := []string{"out of memory", "cannot allocate memory", "address space", "pthread_create failed"}
	return slices.ContainsFunc(signs, func(sign string) bool { return strings.Contains(output, sign) })
}

// compileRequest is the header that precedes the module on the child's standard input.
type compileRequest struct{ size, cpuSeconds, memoryMiB uint32 }

const requestHeaderSize = 12

func (o compileRequest) header() []byte {
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint32(le.AppendUint32(nil, o.size), o.cpuSeconds), o.memoryMiB)
}

// CompileChild implements the subprocess of Child. It applies the resource limits, reads a module
// from in and compiles it into the directory. If in ends early, the parent has died: CompileChild
// then calls onParentExit, which should exit the process.
func CompileChild(ctx context.Context, codeDir string, in io.Reader, onParentExit func()) error {
	var h [requestHeaderSize]byte
	if _, err := io.ReadFull(in, h[:]); err != nil {
		return fmt.Errorf("read the compilation request: %w", err)
	}
	le := binary.LittleEndian
	o := compileRequest{le.Uint32(h[:]), le.Uint32(h[4:]), le.Uint32(h[8:])}
	if err := o.limit(); err != nil {
		return fmt.Errorf("set the policy compiler's resource limits: %w", err)
	}
	module := make([]byte, o.size)
	if _, err := io.ReadFull(in, module); err != nil {
		return fmt.Errorf("read the policy module from the parent process: %w", err)
	}
	go func() {
		_, _ = io.Copy(io.Discard, in)
		onParentExit()
	}()
	return InProcess{}.Compile(ctx, codeDir, module)
}
