// Stands in for @types/node, which not every build of Node comes with.
declare module 'node:*'
declare const process: any, Buffer: any, setImmediate: any
