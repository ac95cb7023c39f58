package main

import (
	"context"
	"encoding/base64"
	"os"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// securityOptions asks for TLS and a login if HIGHWATER_TLS_CA is set.
func securityOptions() ([]grpc.DialOption, error) {
	authority := os.Getenv("HIGHWATER_TLS_CA")
	if authority == "" {
		return []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}, nil
	}
	tls, err := credentials.NewClientTLSFromFile(authority, "")
	if err != nil {
		return nil, err
	}
	return []grpc.DialOption{grpc.WithTransportCredentials(tls), grpc.WithPerRPCCredentials(login{})}, nil
}

// login adds a token or a password to each call. A password needs `plain` in the brokers' auth.methods.
type login struct{}

func (login) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if file := os.Getenv("HIGHWATER_TOKEN_FILE"); file != "" {
		token, err := os.ReadFile(file)
		return map[string]string{"authorization": "Bearer " + strings.TrimSpace(string(token))}, err
	}
	if user := os.Getenv("HIGHWATER_USER"); user != "" {
		pair := []byte(user + ":" + os.Getenv("HIGHWATER_PASSWORD"))
		return map[string]string{"authorization": "Basic " + base64.StdEncoding.EncodeToString(pair)}, nil
	}
	return nil, nil
}

func (login) RequireTransportSecurity() bool { return true }
