// Loaded into every process of `npm run test:wine`: works around what Windows has and Wine 8 lacks.
const { Socket } = require('node:net');

// Wine cannot set the keep-alive time of a socket that is still connecting, as `fetch` does, and fails the connection.
const { setKeepAlive } = Socket.prototype;
Socket.prototype.setKeepAlive = function (...args) {
  return this.connecting ? this : setKeepAlive.apply(this, args);
};
