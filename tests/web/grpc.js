// Calls over gRPC, for what neither the HTTP API nor the command line can do. A message is a string
// with one character for each byte.

import { connect } from "node:http2";

/** The status of a gRPC call, and its answer as text. */
export async function call(t, { client }, method, message, headers) {
  const grpc = connect(`http://127.0.0.1:${client}`).on("error", () => {});
  t.after(() => grpc.destroy());
  const stream = grpc.request({
    ":method": "POST",
    ":path": `/highwater.v1.${method}`,
    "content-type": "application/grpc",
    ...headers,
  });
  let status;
  for (const event of ["response", "trailers"]) {
    stream.on(event, (fields) => {
      status = fields["grpc-status"];
    });
  }
  const request = Buffer.from(`\0\0\0\0\0${message}`, "latin1");
  request.writeUInt32BE(message.length, 1);
  const text = Buffer.concat(await stream.end(request).toArray()).toString("latin1");
  return { status, text };
}

export function varint(number) {
  if (number < 128) return String.fromCharCode(number);
  return String.fromCharCode(128 + (number % 128)) + varint(Math.floor(number / 128));
}

/** A field of a protobuf message that holds text or another message. */
export const field = (number, text) => varint(8 * number + 2) + varint(text.length) + text;
