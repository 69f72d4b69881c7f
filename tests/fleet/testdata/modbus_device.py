"""A Modbus device made of pymodbus. Usage: modbus_device.py tcp|tcp-rtu|tcp-ascii|udp ADDRESS PORT, or modbus_device.py rtu PATH

Over TCP it prints the time, the client and the function code of each request.
"""
import logging
import sys
import time

from pymodbus.datastore import ModbusSequentialDataBlock, ModbusServerContext, ModbusSlaveContext
from pymodbus.server.async_io import ModbusConnectedRequestHandler, StartSerialServer, StartTcpServer, StartUdpServer
from pymodbus.transaction import ModbusAsciiFramer, ModbusRtuFramer, ModbusSocketFramer


class Logging(ModbusConnectedRequestHandler):
    def execute(self, request, *addr):
        print(f"{time.time():.3f} {self.client_address[0]} {request.function_code}", flush=True)
        super().execute(request, *addr)


def unit():
    tables = {name: ModbusSequentialDataBlock(0, [value] * 100) for name, value in {"di": 1, "co": 0, "hr": 0, "ir": 65535}.items()}
    return ModbusSlaveContext(zero_mode=True, **tables)


logging.disable(logging.ERROR)  # each closed connection is logged as an error
context = ModbusServerContext(slaves={1: unit(), 2: unit()}, single=False)
framers = {"tcp": ModbusSocketFramer, "tcp-rtu": ModbusRtuFramer, "tcp-ascii": ModbusAsciiFramer}
if sys.argv[1] == "udp":
    StartUdpServer(context=context, address=(sys.argv[2], int(sys.argv[3])))
elif sys.argv[1] in framers:
    StartTcpServer(context=context, framer=framers[sys.argv[1]], address=(sys.argv[2], int(sys.argv[3])), handler=Logging, allow_reuse_address=True)
else:
    StartSerialServer(context=context, framer=ModbusRtuFramer, port=sys.argv[2], baudrate=19200, ignore_missing_slaves=True)
