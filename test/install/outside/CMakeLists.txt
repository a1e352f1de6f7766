# SPDX-License-Identifier: Apache-2.0
# A user's project, which sees only the installed files. test_tree.py builds and runs it.
cmake_minimum_required(VERSION 3.25...4.4)
project(outside C CXX)

find_package(pyralog 99 QUIET)
if(pyralog_FOUND)
  message(FATAL_ERROR "a later version than the installed one was accepted")
endif()
find_package(pyralog 0.5 REQUIRED)

# CMake would otherwise hide the warnings about the library's headers.
set(CMAKE_NO_SYSTEM_FROM_IMPORTED ON)
add_compile_options(-pedantic -Wall -Wextra -Wshadow -Werror)

add_executable(in_c in_c.c)
set_target_properties(in_c PROPERTIES C_STANDARD 99 C_EXTENSIONS OFF)
target_link_libraries(in_c pyralog::pyralog)

add_executable(in_cpp in_cpp.cc)
set_target_properties(in_cpp PROPERTIES CXX_STANDARD 11 CXX_EXTENSIONS OFF)
target_link_libraries(in_cpp pyralog::pyralog)
