<!-- SPDX-License-Identifier: Apache-2.0 -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>example</groupId><artifactId>quick-start</artifactId><version>1</version>
  <properties><maven.compiler.release>25</maven.compiler.release></properties>
  <dependencies>
    <!-- The logger comes first, so that Maven chooses its version of slf4j-api. -->
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-nop</artifactId><version>2.0.20</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>4.4.0</version></dependency>
  </dependencies>
  <build><plugins>
    <plugin><artifactId>maven-dependency-plugin</artifactId><version>3.11.0</version></plugin>
    <plugin>
      <artifactId>maven-enforcer-plugin</artifactId><version>3.8.0</version>
      <executions><execution><goals><goal>enforce</goal></goals></execution></executions>
      <configuration><rules>
        <requireJavaVersion><version>25</version></requireJavaVersion>
        <requireMavenVersion><version>3.10</version></requireMavenVersion>
      </rules></configuration>
    </plugin>
  </plugins></build>
</project>
