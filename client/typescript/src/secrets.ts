// Keeps private keys and passwords out of errors, even if a program passes them in the wrong place.

const SECRETS = [
  /-----BEGIN|PRIVATE KEY-----/,
  /LS0tLS1CRUdJT/, // a key file in base64, as stores of secrets often hold it
  /BQYDK2VwBCIE|b3BlbnNzaC1rZXk/, // the body of a key file, in PKCS #8 or OpenSSH's format
  /:\/\/[^\s/@:]*:\S*@/, // a URL with a password
];

export function hasSecret(text: string): boolean {
  return SECRETS.some((pattern) => pattern.test(text));
}

/** Reports whether a path that does not work may be the text of a file, or a bare key in hexadecimal or base64. */
export function isContent(path: string): boolean {
  return hasSecret(path) || /\n|^[0-9a-fA-F]{64,}$|^[\w+/-]{43,}=+$/.test(path);
}
