package wasm

import (
	"context"
	"errors"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

// Compiler compiles a module into a directory, in the format of the engine's cache.
type Compiler interface {
	Compile(ctx context.Context, codeDir string, module []byte) error
}

// InProcess compiles in the calling process, without limits or cancellation. Use it only for
// trusted modules and inside a Child.
type InProcess struct{}

// Compile implements Compiler.
func (InProcess) Compile(ctx context.Context, codeDir string, module []byte) error {
	e, err := newEngine(ctx, codeDir)
	if err != nil {
		return err
	}
	_, err = e.CompileModule(ctx, module)
	return errors.Join(err, e.Close(ctx))
}

// engine is a wazero runtime with its cache. Closing it frees the machine code.
type engine struct {
	wazero.Runtime
	cache wazero.CompilationCache
}

// newEngine returns a runtime that caches machine code in a directory, or an interpreter if the
// directory is empty. The engine does not limit memory: each instance's region does.
func newEngine(ctx context.Context, codeDir string) (*engine, error) {
	conf, cache := wazero.NewRuntimeConfigInterpreter(), wazero.NewCompilationCache()
	if codeDir != "" {
		var err error
		if cache, err = wazero.NewCompilationCacheWithDir(codeDir); err != nil {
			return nil, err
		}
		conf = wazero.NewRuntimeConfig() // compiles if it can, see cache.fingerprint
	}
	conf = conf.WithCompilationCache(cache).WithCoreFeatures(api.CoreFeaturesV2).
		WithCloseOnContextDone(false). // fuel metering is cheaper and interrupts more cases
		WithDebugInfoEnabled(false)
	return &engine{wazero.NewRuntimeWithConfig(ctx, conf), cache}, nil
}

// Close frees the runtime, its instances and its machine code.
func (e *engine) Close(ctx context.Context) error {
	return errors.Join(e.Runtime.Close(ctx), e.cache.Close(ctx))
}
