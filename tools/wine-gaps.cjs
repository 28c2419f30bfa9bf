// Loaded into every process of `npm run test:wine`: works around what Windows has and Wine 8 lacks.
const { ChildProcess } = process.getBuiltinModule('node:child_process');
const { Socket } = process.getBuiltinModule('node:net');

// Wine cannot set the keep-alive time of a socket that is still connecting, as `fetch` does, and fails the connection.
const { setKeepAlive } = Socket.prototype;
Socket.prototype.setKeepAlive = function (...args) {
  return this.connecting ? this : setKeepAlive.apply(this, args);
};

// For a program that does not exist, Wine's cmd.exe exits with 9009, and that of Windows with 1.
const { spawn } = ChildProcess.prototype;
ChildProcess.prototype.spawn = function (...args) {
  const { onexit } = this._handle;
  this._handle.onexit = (status, signal) => onexit.call(this._handle, status === 9009 ? 1 : status, signal);
  return spawn.apply(this, args);
};
