package s3srv

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// Product is an S3 server, named by its executable.
type Product string

// The servers that StartProduct can run.
const (
	MinIO     Product = "minio"
	SeaweedFS Product = "weed"
)

// StartProduct runs a server from PATH until the test ends. It listens on loopback only, with
// update checks and telemetry disabled.
func StartProduct(tb testing.TB, p Product) *Server {
	tb.Helper()
	return StartProductIn(tb, p, roots()...)
}

// StartProductIn is StartProduct with the objects below the first suitable one of some directories.
func StartProductIn(tb testing.TB, p Product, parents ...string) *Server {
	tb.Helper()
	binary, err := exec.LookPath(string(p))
	if err != nil {
		tb.Fatalf("%v; install minio-server and seaweedfs, for example from conda-forge", err)
	}
	s, err := launchProduct(tb.Context(), p, binary, parents)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		// A graceful shutdown takes seconds, and the data is discarded anyway.
		if err := errors.Join(s.Crash(), s.Stop()); err != nil {
			tb.Error(err)
		}
	})
	return s
}

// command returns the command that runs the server and the path of its readiness check.
func (s *Server) command(ctx context.Context) (cmd *exec.Cmd, health string, err error) {
	address := fmt.Sprintf("127.0.0.1:%d", s.port)
	cmd = exec.Command(s.binary) //nolint:noctx // the server outlives the context of its first user
	switch s.product {
	case MinIO:
		cmd.Args = append(cmd.Args, "server", "--quiet", "--address", address, s.dir+"/data")
		cmd.Env = []string{
			"HOME=" + s.dir, "MINIO_ROOT_USER=" + s.AccessKey, "MINIO_ROOT_PASSWORD=" + s.SecretKey,
			"MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off",
		}
		return cmd, "/minio/health/cluster", nil
	case SeaweedFS:
		cmd.Dir = s.dir
		cmd.Args = append(cmd.Args, "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
			"-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=256", "-volume.max=100",
			"-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock", "-s3", "-s3.port.iceberg=0", fmt.Sprint("-s3.port=", s.port))
		for _, flag := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"} {
			port, err := freePort(ctx)
			if err != nil {
				return nil, "", err
			}
			cmd.Args = append(cmd.Args, fmt.Sprintf("-%s=%d", flag, port))
		}
		cmd.Env = []string{"HOME=" + s.dir, "AWS_ACCESS_KEY_ID=" + s.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s.SecretKey}
	default:
		cmd.Args = append(cmd.Args, "--port", address, "--keep-alive", "--quiet", "--health", "/healthz", "posix", s.dir)
		cmd.Env = append(os.Environ(), "ROOT_ACCESS_KEY="+s.AccessKey, "ROOT_SECRET_KEY="+s.SecretKey)
	}
	return cmd, "/healthz", nil
}

// Dir returns the directory in which the server stores its objects, or "" for an external server.
func (s *Server) Dir() string { return s.dir }
