// Package s3 is the bucket driver built on aws-sdk-go-v2. It is the default, and the recommended
// driver on AWS. It maps each call to one SDK request; the logic shared with the minio driver is in
// package s3wire.
//
// A client is immutable and belongs to the Bucket that Open returns.
//
// The SDK never retries and never waits for 100-continue. It computes or validates a checksum only
// where S3 requires one, because many stores reject the additional headers and trailers. The SDK's
// transfermanager is not used, because it buffers whole parts and leaves incomplete uploads behind
// when it is cancelled.
package s3

import (
	"context"
	"fmt"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/internal/awsenv"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

// Config configures Open. On AWS, only Bucket is required.
type Config = s3wire.Config

// Credentials are static keys.
type Credentials = s3wire.Credentials

// Open returns a bucket without sending a request. The first call reports a missing bucket or
// denied access.
func Open(ctx context.Context, c Config) (remote.Bucket, error) {
	c, err := Resolve(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("open bucket: %w", err)
	}
	chain := awsenv.NewCredentials(c)
	t := s3wire.NewTransport(c.HTTP)
	o := awss3.Options{
		Region:       c.Region,
		Credentials:  chain,
		UsePathStyle: c.Addressing == s3wire.AddressPath,
		HTTPClient:   &http.Client{Transport: t, CheckRedirect: noRedirect},
		Retryer:      aws.NopRetryer{},
		APIOptions:   []func(*middleware.Stack) error{omitAcceptEncoding},

		RequestChecksumCalculation:   aws.RequestChecksumCalculationWhenRequired,
		ResponseChecksumValidation:   aws.ResponseChecksumValidationWhenRequired,
		ContinueHeaderThresholdBytes: -1,
	}
	if c.Endpoint != "" {
		o.BaseEndpoint = aws.String(c.Endpoint)
	}
	return s3wire.NewBucket(s3wire.DriverS3, c, &client{sdk: awss3.New(o), bucket: c.Bucket, cfg: c, Credentials: chain}, t), nil
}

// Resolve returns the configuration that either driver opens for c: unset fields come from the
// AWS environment, the AWS profile and the defaults, in that order. It sends no requests.
func Resolve(ctx context.Context, c Config) (Config, error) { return awsenv.Resolve(ctx, c) }

// noRedirect returns redirects to the caller. They indicate a wrong region, and the signature would
// be invalid at the target.
func noRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// omitAcceptEncoding keeps the SDK from signing an Accept-Encoding header, which Google Cloud
// Storage and some proxies rewrite. The transport never requests compression.
func omitAcceptEncoding(stack *middleware.Stack) error {
	_, _ = stack.Finalize.Remove("DisableAcceptEncodingGzip") // absent from some operations
	return nil
}
