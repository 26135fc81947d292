package wasm

import (
	"encoding/binary"

	"github.com/tetratelabs/wazero/api"

	"github.com/strandline-io/strandline/plugins"
)

// This file implements the subset of WASI that language runtimes need to start. There are no files,
// arguments or environment variables. The clock starts at the input's time and advances only
// through sleeps, which return at once. Random numbers depend only on the task.

const wasiName = "wasi_snapshot_preview1"

// Error numbers of WASI.
const (
	success = 0
	badf    = 8  // bad file descriptor
	inval   = 28 // invalid argument
	nosys   = 52 // not implemented
)

func wasi() []hostFunction {
	f := func(name string, params []api.ValueType, call func(s *session, mem api.Memory, stack []uint64) uint64) hostFunction {
		return hostFunction{wasiName, name, params, types(i32), 100, func(s *session, mem api.Memory, stack []uint64) {
			stack[0] = call(s, mem, stack)
		}}
	}
	nothing := func(*session, api.Memory, []uint64) uint64 { return success }
	noFile := func(*session, api.Memory, []uint64) uint64 { return badf }
	unsupported := func(*session, api.Memory, []uint64) uint64 { return nosys }
	return []hostFunction{
		f("args_get", types(i32, i32), nothing),
		f("args_sizes_get", types(i32, i32), noStrings),
		f("environ_get", types(i32, i32), nothing),
		f("environ_sizes_get", types(i32, i32), noStrings),
		f("clock_time_get", types(i32, i64, i32), clock),
		f("fd_close", types(i32), noFile),
		f("fd_fdstat_get", types(i32, i32), noFile),
		f("fd_fdstat_set_flags", types(i32, i32), noFile),
		f("fd_prestat_get", types(i32, i32), noFile),
		f("fd_prestat_dir_name", types(i32, i32, i32), noFile),
		f("fd_read", types(i32, i32, i32, i32), noFile),
		f("fd_seek", types(i32, i64, i32, i32), noFile),
		f("fd_write", types(i32, i32, i32, i32), write),
		f("poll_oneoff", types(i32, i32, i32, i32), poll),
		f("random_get", types(i32, i32), random),
		f("sched_yield", nil, nothing),
		{wasiName, "proc_exit", types(i32), nil, 0, func(_ *session, _ api.Memory, stack []uint64) {
			panic(plugins.Fail(plugins.Exit, "the policy exited with code %d", uint32(stack[0])))
		}},

		// Standard libraries import the rest of WASI even if the policy never calls it.
		// These functions link and always fail.
		f("fd_advise", types(i32, i64, i64, i32), noFile),
		f("fd_allocate", types(i32, i64, i64), noFile),
		f("fd_datasync", types(i32), noFile),
		f("fd_fdstat_set_rights", types(i32, i64, i64), noFile),
		f("fd_filestat_get", types(i32, i32), noFile),
		f("fd_filestat_set_size", types(i32, i64), noFile),
		f("fd_filestat_set_times", types(i32, i64, i64, i32), noFile),
		f("fd_pread", types(i32, i32, i32, i64, i32), noFile),
		f("fd_pwrite", types(i32, i32, i32, i64, i32), noFile),
		f("fd_readdir", types(i32, i32, i32, i64, i32), noFile),
		f("fd_renumber", types(i32, i32), noFile),
		f("fd_sync", types(i32), noFile),
		f("fd_tell", types(i32, i32), noFile),
		f("path_create_directory", types(i32, i32, i32), noFile),
		f("path_filestat_get", types(i32, i32, i32, i32, i32), noFile),
		f("path_filestat_set_times", types(i32, i32, i32, i32, i64, i64, i32), noFile),
		f("path_link", types(i32, i32, i32, i32, i32, i32, i32), noFile),
		f("path_open", types(i32, i32, i32, i32, i32, i64, i64, i32, i32), noFile),
		f("path_readlink", types(i32, i32, i32, i32, i32, i32), noFile),
		f("path_remove_directory", types(i32, i32, i32), noFile),
		f("path_rename", types(i32, i32, i32, i32, i32, i32), noFile),
		f("path_symlink", types(i32, i32, i32, i32, i32), noFile),
		f("path_unlink_file", types(i32, i32, i32), noFile),
		f("sock_accept", types(i32, i32, i32), noFile),
		f("sock_recv", types(i32, i32, i32, i32, i32, i32), noFile),
		f("sock_send", types(i32, i32, i32, i32, i32), noFile),
		f("sock_shutdown", types(i32, i32), noFile),
		f("clock_res_get", types(i32, i32), unsupported),
		f("proc_raise", types(i32), unsupported),
	}
}

// noStrings reports an empty argument list or environment.
func noStrings(s *session, mem api.Memory, stack []uint64) uint64 {
	clear(s.read(mem, uint32(stack[0]), 4))
	clear(s.read(mem, uint32(stack[1]), 4))
	return success
}

func clock(s *session, mem api.Memory, stack []uint64) uint64 {
	binary.LittleEndian.PutUint64(s.read(mem, uint32(stack[2]), 8), uint64(s.now)*1e6+s.slept)
	return success
}

func random(s *session, mem api.Memory, stack []uint64) uint64 {
	s.inParts(s.read(mem, uint32(stack[0]), uint32(stack[1])), func(part []byte) {
		_, _ = s.random.Read(part) // it never fails
	})
	return success
}

// write logs standard output and standard error.
func write(s *session, mem api.Memory, stack []uint64) uint64 {
	fd, at, n, result := uint32(stack[0]), uint32(stack[1]), uint32(stack[2]), uint32(stack[3])
	if fd != 1 && fd != 2 {
		return badf
	}
	if n > 1024 {
		return inval
	}
	total := uint32(0)
	for i := range n {
		part := s.read(mem, at+8*i, 8)
		where, size := binary.LittleEndian.Uint32(part), binary.LittleEndian.Uint32(part[4:])
		s.inParts(s.read(mem, where, size), s.lines.write)
		total += size
	}
	binary.LittleEndian.PutUint32(s.read(mem, result, 4), total)
	return success
}

// poll completes every sleep at once and reports every file descriptor as invalid.
func poll(s *session, mem api.Memory, stack []uint64) uint64 {
	const subscription, event, byClock = 48, 32, 0
	in, out, n, result := uint32(stack[0]), uint32(stack[1]), uint32(stack[2]), uint32(stack[3])
	if n == 0 || n > 1024 {
		return inval
	}
	le := binary.LittleEndian
	for i := range n {
		sub := s.read(mem, in+subscription*i, subscription)
		ev := s.read(mem, out+event*i, event)
		user, kind, timeout, absolute := le.Uint64(sub), sub[8], le.Uint64(sub[24:]), sub[40]&1 != 0
		clear(ev)
		le.PutUint64(ev, user)
		ev[10] = kind
		if kind != byClock {
			le.PutUint16(ev[8:], badf)
			continue
		}
		if now := uint64(s.now)*1e6 + s.slept; !absolute {
			s.slept += timeout
		} else if timeout > now {
			s.slept += timeout - now
		}
	}
	le.PutUint32(s.read(mem, result, 4), n)
	return success
}
